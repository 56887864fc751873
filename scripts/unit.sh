#!/usr/bin/env bash
# Checks systemd's rating of the unit's privileges ("exposure", in tenths). It may only fall. The unit and
# docs/development/threat-model.md explain why it is not lower.
set -euo pipefail
cd "$(dirname "$0")/.."
most=46
command -v systemd-analyze >/dev/null || { echo "systemd-analyze is missing: install the package systemd" >&2; exit 1; }
if ! report=$(systemd-analyze security --offline=true --no-pager --threshold="$most" deploy/systemd/swarmd.service 2>&1); then
  echo "$report" >&2
  exit 1
fi
echo "$report" | tail -n 1
