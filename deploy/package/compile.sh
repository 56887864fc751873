#!/usr/bin/env bash
# Builds the binaries for the packages, and prints their directory.
#
# They are linked against an old glibc, so that they run on servers that are older than this machine. Static binaries would run there too,
# but could not look up users and groups in LDAP.
set -euo pipefail
cd "$(dirname "$0")/../.."
GLIBC=2.31
out=$(realpath -m "${CARGO_TARGET_DIR:-target}")
tools=$out/tools/zigbuild
flags=(--release --locked -p swarmd -p swarmctl -p swarm-cni)

install_zigbuild() {
  cmp -s scripts/cargo-zigbuild.txt "$tools/installed" && return
  python3 -m pip install -qq --no-deps --require-hashes --upgrade --target "$tools" -r scripts/cargo-zigbuild.txt >&2 &&
    cp scripts/cargo-zigbuild.txt "$tools/installed"
}

if install_zigbuild; then
  target=$(rustc --print host-tuple)
  PYTHONPATH=$tools "$tools/bin/cargo-zigbuild" zigbuild --target "$target.$GLIBC" "${flags[@]}" >&2
  echo "$out/$target/release"
else
  echo "note: pip cannot install cargo-zigbuild, so servers may need this machine's $(getconf GNU_LIBC_VERSION)" >&2
  cargo build "${flags[@]}" >&2
  echo "$out/release"
fi
