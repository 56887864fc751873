#!/usr/bin/env bash
# Checks that every crate of the product denies code that could panic on input, and that all but one forbid unsafe code.
# An exception must give its reason.
set -euo pipefail
cd "$(dirname "$0")/.."
wrong=0
complain() { echo "$1" >&2; wrong=1; }
for root in core/{model,state,overlay,gossip,health,spec,services,planner,stack} proto identity engine manager manager/{codec,raft} worker worker/{kernel,netns,fast-path} docker-api daemon cli cni; do
  file=$root/src/lib.rs
  [ -f "$file" ] || file=$root/src/main.rs
  for lint in unwrap_used expect_used panic unreachable indexing_slicing string_slice; do
    grep -E '^#!\[cfg_attr\(not\(test\), deny\(' "$file" | grep -q "clippy::$lint" || complain "$file does not deny $lint"
  done
  [ "$root" = netns ] || grep -q '^#!\[forbid(unsafe_code)\]' "$file" || complain "$file does not forbid unsafe code"
done
exceptions=$(grep -rnE '(allow|expect)\(clippy::(unwrap_used|expect_used|panic|unreachable|indexing_slicing|string_slice)' \
  --include='*.rs' core proto/src identity/src engine/src manager/src manager/codec/src manager/raft/src worker/src worker/kernel/src netns/src worker/fast-path/src docker-api/src daemon/src cli/src cni/src \
  | grep -v 'reason = ' || true)
[ -z "$exceptions" ] || complain "without a reason:"$'\n'"$exceptions"
exit "$wrong"
