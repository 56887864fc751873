#!/usr/bin/env bash
# Runs a command, and if it fails, repeats why tests failed: failures.sh cargo test …. With --no-fail-fast these reasons are
# followed by thousands of lines from other test programs, and a CI log often keeps only its end.
set -uo pipefail
log=$(mktemp)
trap 'rm -f "$log"' EXIT
"$@" 2>&1 | tee "$log"
status=${PIPESTATUS[0]}
if [ "$status" != 0 ]; then
  awk -v most=20 '
    /^thread .* panicked at / { left = most }
    /^(---- .* ----|failures:|note: run with |stack backtrace:)/ { left = 0 }
    left > 0 && NF { print; left-- }
  ' "$log" >&2
fi
exit "$status"
