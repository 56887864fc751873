#!/usr/bin/env bash
# Builds the programs for ARM64 Linux on an x86-64 host, and runs them and the unit tests under qemu-user.
#   test-arm64.sh [FILTER]
# The toolchain needs the target's standard library (`rustup target add TARGET`). CARGO and CARGO_TARGET_DIR apply.
set -euo pipefail
cd "$(dirname "$0")/.."
cargo=${CARGO:-cargo}
out=$(realpath -m "${CARGO_TARGET_DIR:-target}")
target=aarch64-unknown-linux-gnu
qemu=(qemu-aarch64 -L /usr/aarch64-linux-gnu)

# These tests cannot pass under qemu-user. Each entry is a part of their names.
NOT_EMULATED=(
  # They open a network namespace, directly or to find the mock engine. qemu-user lacks the ioctl NS_GET_NSTYPE.
  tests::{calls,containers,health,names,resolvers,restart,restore,sandboxes,sessions,taps,task_files,traffic}::
  {process::search,task_board::images,dns::engine,service_tasks::containers,service_tasks::teardown}::tests::
  docker::{reconnect,restarts,swarm_leave}::tests::
  {inspect::inventory,netfilter::owned_redirects,notifications::arrival,notifications::cached}::tests::
  endpoint_of_a_container_that_is_not_listed_yet_is_kept only_an_engine_in_swarm_mode_is_a_conflict
  only_recorded_containers_of_the_task_are_found frames_are_counted_at_both_ports_of_a_bridge
  every_next_hop_of_a_route_is_read networks_in_all_tables_are_in_use
  transaction_that_is_refused_as_a_whole_fails_with_its_cause forwarding_is_enabled_on_existing_interfaces
  # qemu-user lacks NETLINK_SOCK_DIAG.
  netlink_and_the_tables_show_the_same_sockets
  # qemu-user 7.2 lacks openat2.
  absolute_link_is_followed_inside_the_root
  # qemu-user truncates the results of TCP socket options.
  size_of_packets_that_a_caller_announces_is_noted
  # It executes its own binary, which the host's kernel cannot run.
  panic_restores_the_terminal
)
# A test binary is stopped after this many seconds.
TEST_LIMIT=1800

if [ ! -d "$("${RUSTC:-rustc}" --print target-libdir --target $target)" ]; then
  echo "test-arm64: the toolchain lacks $target; run \`rustup target add $target\`" >&2
  exit 1
fi
deploy/packages.sh gcc-aarch64-linux-gnu libc6-dev-arm64-cross qemu-user
export CC_aarch64_unknown_linux_gnu=aarch64-linux-gnu-gcc
export CARGO_TARGET_AARCH64_UNKNOWN_LINUX_GNU_LINKER=aarch64-linux-gnu-gcc
export CARGO_TARGET_AARCH64_UNKNOWN_LINUX_GNU_RUNNER="timeout $TEST_LIMIT ${qemu[*]}"
# With the examples, Cargo selects the same features as for the tests, so it builds each dependency once.
"$cargo" build --locked --target $target --workspace --examples --bin swarmd --bin swarmctl --bin swarm-cni
for binary in swarmd swarmctl; do "${qemu[@]}" "$out/$target/debug/$binary" --version; done
CNI_COMMAND=VERSION "${qemu[@]}" "$out/$target/debug/swarm-cni" <<<'{"cniVersion": "1.0.0"}'
# Emulation is slow, so property tests run few cases.
PROPTEST_RNG_SEED=1 PROPTEST_CASES=8 RUST_BACKTRACE=0 "$cargo" test --locked --target $target --workspace --lib --bins --no-fail-fast -- \
  "${NOT_EMULATED[@]/#/--skip=}" "$@"
