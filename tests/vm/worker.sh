#!/usr/bin/env bash
# Runs the worker's kernel tests of ESP and of the guard in a virtual machine, where none of them is skipped. The
# tests of the fast path and of policies run here too, because this kernel is older than that of most machines.
# TEST_DIR: the directory of the test programs (default: target/debug/deps).
. "$(dirname "$0")/lib.sh"
programs=()
tests=(kernel_esp kernel_guard kernel_slice)
for test in "${tests[@]}"; do
  program=$(find "${TEST_DIR:-target/debug/deps}" -name "$test-*" ! -name '*.*' -printf '%T@ %p\n' | sort -rn | head -n 1 | cut -d' ' -f2-)
  [ -n "$program" ] || { echo "no $test: build the tests first (cargo test --no-run -p swarm-kernel)"; exit 1; }
  strip -o "$WORK/$test" "$program"; programs+=("$WORK/$test")
done
PATH=$WORK:$PATH image "${programs[@]}"; machines 1; echo "up after $SECONDS s"
for test in "${tests[@]}"; do
  case $test in kernel_slice) only="fast_path:: spoofing:: policy::" ;; *) only="" ;; esac
  (LONGEST=600 on 1 "cd /tmp; modprobe vxlan; modprobe veth; modprobe bridge; modprobe xfrm_user; modprobe esp4; modprobe gcm; $test --test-threads 1 --nocapture $only") || FAILED=1
done
exit $FAILED
