#!/usr/bin/env bash
# Checks the JavaScript of `swarmctl ui` with ESLint, and its JSDoc types with TypeScript. scripts/js has the versions and settings.
# To change a version, edit package.json there and run `npm install --package-lock-only --omit-lockfile-registry-resolved`.
set -euo pipefail
cd "$(dirname "$0")/.."
tools=$PWD/target/tools/js

if ! cmp -s scripts/js/package-lock.json "$tools/installed-lock.json"; then
  command -v npm >/dev/null || { echo "npm is missing: install Node.js 26 or later" >&2; exit 1; }
  rm -rf "$tools"
  install -D -m 644 -t "$tools" scripts/js/package.json scripts/js/package-lock.json
  (cd "$tools" && npm ci --engine-strict --ignore-scripts --include=dev --no-audit --no-fund --no-update-notifier --loglevel=error)
  # Written last, so that an interrupted installation is repeated.
  cp scripts/js/package-lock.json "$tools/installed-lock.json"
fi

export NODE_PATH=$tools/node_modules
"$NODE_PATH/.bin/eslint" --config scripts/js/eslint.config.cjs --max-warnings 0 cli/src/ui/page
"$NODE_PATH/.bin/tsc" --project scripts/js
echo "lint-js: ESLint and TypeScript found no problems"
