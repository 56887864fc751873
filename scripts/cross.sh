#!/usr/bin/env bash
# Builds for other machines on an x86-64 Linux host.
#   cross.sh arm64 [FILTER]  builds the binaries for ARM64 Linux, and runs them and the unit tests under qemu-user
#   cross.sh macos           builds swarmctl for macOS on Apple silicon, with zig as C compiler and linker
# The toolchain needs the target's standard library (`rustup target add TARGET`). CARGO and CARGO_TARGET_DIR apply.
set -euo pipefail
cd "$(dirname "$0")/.."
cargo=${CARGO:-cargo}
out=$(realpath -m "${CARGO_TARGET_DIR:-target}")
die() { echo "cross: $*" >&2; exit 1; }

# These tests cannot pass under qemu-user.
NOT_EMULATED=(
)
# A test binary is stopped after this many seconds.
TEST_LIMIT=900

need_target() {
  [ -d "$("${RUSTC:-rustc}" --print target-libdir --target "$1")" ] || die "the toolchain lacks $1; run \`rustup target add $1\`"
}

arm64() {
  local target=aarch64-unknown-linux-gnu qemu=(qemu-aarch64 -L /usr/aarch64-linux-gnu) binary
  need_target $target
  deploy/packages.sh gcc-aarch64-linux-gnu libc6-dev-arm64-cross qemu-user
  export CC_aarch64_unknown_linux_gnu=aarch64-linux-gnu-gcc
  export CARGO_TARGET_AARCH64_UNKNOWN_LINUX_GNU_LINKER=aarch64-linux-gnu-gcc
  export CARGO_TARGET_AARCH64_UNKNOWN_LINUX_GNU_RUNNER="timeout $TEST_LIMIT ${qemu[*]}"
  # With the examples, Cargo selects the same features as for the tests, so it builds each dependency once.
  "$cargo" build --locked --target $target --workspace --examples --bin swarmd --bin swarmctl --bin swarm-cni
  for binary in swarmd swarmctl; do "${qemu[@]}" "$out/$target/debug/$binary" --version; done
  CNI_COMMAND=VERSION "${qemu[@]}" "$out/$target/debug/swarm-cni" <<<'{"cniVersion": "1.0.0"}'
  PROPTEST_RNG_SEED=1 "$cargo" test --locked --target $target --workspace --lib --bins --no-fail-fast -- \
    "${NOT_EMULATED[@]/#/--skip=}" "$@"
}

macos() {
  local target=aarch64-apple-darwin
  need_target $target
  command -v zig >/dev/null || die "zig is not installed; see https://ziglang.org/download"
  export CC_aarch64_apple_darwin=$PWD/scripts/zig-macos.sh AR_aarch64_apple_darwin="zig ar"
  export CARGO_TARGET_AARCH64_APPLE_DARWIN_LINKER=$PWD/scripts/zig-macos.sh
  "$cargo" build --locked --target $target -p swarmctl
  echo "built $out/$target/debug/swarmctl"
}

case ${1:-} in
  arm64) arm64 "${@:2}" ;;
  macos) macos ;;
  *) die "usage: cross.sh arm64 [FILTER] | macos" ;;
esac
