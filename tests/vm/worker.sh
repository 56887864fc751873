#!/usr/bin/env bash
# Runs the worker's kernel tests of ESP and of the guard in a virtual machine, where none of them is skipped. The
# tests of the port check and of policies run here too, because this kernel is older than that of most machines.
# TEST_DIR: the directory of the test programs (default: target/debug/build/swarm-kernel).
. "$(dirname "$0")/lib.sh"
program=$(find "${TEST_DIR:-target/debug/build/swarm-kernel}" -name 'kernel-*' ! -name '*.*' -printf '%T@ %p\n' | sort -rn | head -n 1 | cut -d' ' -f2-)
[ -n "$program" ] || { echo "no kernel tests: build them first (cargo test --no-run -p swarm-kernel)"; exit 1; }
strip -o "$WORK/kernel_tests" "$program"
PATH=$WORK:$PATH image "$WORK/kernel_tests"; machines 1; echo "up after $SECONDS s"
for only in esp:: guard:: "slice::spoofing:: slice::policy::"; do
  (LONGEST=600 on 1 "cd /tmp; modprobe vxlan; modprobe veth; modprobe bridge; modprobe xfrm_user; modprobe esp4; modprobe gcm; kernel_tests --test-threads 1 --nocapture $only") || FAILED=1
done
exit $FAILED
