#!/usr/bin/env bash
# Checks that tests/features selects the same libraries and features as the whole workspace. Otherwise
# `make test-one` would compile them again.
set -euo pipefail
cd "$(dirname "$0")/.."
libraries() { cargo tree --locked --color never --prefix none --format '{p} {f}' "$@" | sed '/ (\//d; /^$/d; s/ (\*)$//' | sort -u; }
needed=$(libraries --workspace)
selected=$(libraries --package swarm-features)
if ! diff <(echo "$needed") <(echo "$selected") >&2; then
  echo "tests/features/Cargo.toml must select what the lines with < have" >&2
  exit 1
fi
