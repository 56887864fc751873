#!/usr/bin/env bash
# Checks systemd's rating of each unit's privileges ("exposure", in tenths). It may only fall. The units and
# docs/development/threat-model.md explain why it is not lower.
set -euo pipefail
cd "$(dirname "$0")/.."
command -v systemd-analyze >/dev/null || { echo "systemd-analyze is missing: install the package systemd" >&2; exit 1; }

# check UNIT MAX_EXPOSURE
check() {
  local report
  if ! report=$(systemd-analyze security --offline=true --no-pager --threshold="$2" "deploy/systemd/$1" 2>&1); then
    echo "$report" >&2
    exit 1
  fi
  echo "$report" | tail -n 1
}

check swarmd.service 51
check swarmd-standby.service 24
