#!/usr/bin/env bash
# Measures how long builds and tests take in a fresh clone with an empty cargo home. Prints
# the results with their goals as rows of a table. Run nothing else on the machine meanwhile.
#   build-times.sh [COMMAND…]   package, check, demo (which includes `make test`), change (default: all; an hour and a half on two cores)
set -euo pipefail
cd "$(dirname "$0")/.."
source=$PWD
dir=$(mktemp -d "${TMPDIR:-/tmp}/swarm-build-times.XXXXXX")
trap 'rm -rf "$dir"' EXIT
unset CARGO_TARGET_DIR
export CARGO_HOME=$dir/cargo RUSTUP_HOME=${RUSTUP_HOME:-$HOME/.rustup}

fresh() {
  cd "$source"
  rm -rf "$dir/clone" "$dir/cargo"
  git clone -q "$source" "$dir/clone"
  cd "$dir/clone"
}

# timed NAME GOAL COMMAND…
timed() {
  local name=$1 goal=$2 begun=$SECONDS took
  shift 2
  "$@" >"$dir/log" 2>&1 || { tail -n 40 "$dir/log" >&2; echo "$name failed" >&2; exit 1; }
  took=$((SECONDS - begun))
  echo "| $name | $((took / 60)) min $((took % 60)) s | ≤ $goal |"
}

[ $# -gt 0 ] || set -- package check demo change
for command; do
  case $command in
    demo)
      fresh
      timed '`make demo`' '8 min' make demo
      timed '`make test`, after `make demo`' '15 min' make test
      ;;
    check)
      fresh
      timed '`make check`' '8 min' make check
      ;;
    package)
      fresh
      timed '`make package`' '12 min' make package
      ;;
    change)
      # Uses the clone of `check` or `demo`, where everything is built already.
      [ -d "$dir/clone/target/debug" ] || { fresh; make check >"$dir/log" 2>&1; }
      make test-one PACKAGE=swarm-manager >"$dir/log" 2>&1
      sed -i 's/the cluster has no leader/this cluster has no leader/' manager/src/consensus/propose.rs
      timed 'one line of `manager` changed: its own tests built and run' '60 s' make test-one PACKAGE=swarm-manager
      ;;
    *) echo "build-times: $command is not package, check, demo or change" >&2; exit 2 ;;
  esac
done
