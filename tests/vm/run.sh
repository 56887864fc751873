#!/usr/bin/env bash
# Runs all tests that need virtual machines. The first six need a kernel with ESP or WireGuard; guest.sh attaches a virtual
# machine to a network.
set -eu; cd "$(dirname "$0")/../.."
failed=0
bash tests/vm/scheme.sh || failed=1
bash tests/vm/worker.sh || failed=1
bash tests/vm/cluster.sh || failed=1
bash tests/vm/networks.sh || failed=1
bash tests/vm/tunnels.sh || failed=1
bash tests/vm/tunnel-paths.sh || failed=1
bash tests/vm/guest.sh || failed=1
exit $failed
