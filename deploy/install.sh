#!/usr/bin/env bash
# Installs swarmctl for this user, with the packages that `swarmctl host` uploads to servers. Also runs in the bash 3 of macOS.
#   BINDIR=DIR         where swarmctl goes; default: Cargo's bin directory
#   MACHINE=aarch64    the servers' architecture, as in `uname -m`; default: this machine's on Linux, and x86_64 elsewhere
#   SWARM_BIN_DIR=DIR  use the binaries in DIR instead of building them
set -euo pipefail
cd "$(dirname "$0")/.."
bindir=${BINDIR:-${CARGO_HOME:-$HOME/.cargo}/bin}
packages=${XDG_DATA_HOME:-$HOME/.local/share}/swarmctl/packages
if [ "$(uname -s)" = Linux ]; then own=$(uname -m); else own=; fi
machine=${MACHINE:-${own:-x86_64}}
die() { echo "install: $*" >&2; exit 1; }

build_here() {
  local kinds=(deb tar)
  ! command -v rpmbuild >/dev/null || kinds+=(rpm)
  binaries=${SWARM_BIN_DIR:-$(deploy/package/compile.sh)}
  SWARM_BIN_DIR=$binaries SWARM_PACKAGE_DIR=$built deploy/package/build.sh "${kinds[@]}" >/dev/null
}

# The image has the oldest supported Debian. A volume keeps the build for the next time.
build_in_container() {
  local image
  image=rust:$(sed -n 's/^channel = "\(.*\)"/\1/p' rust-toolchain.toml)-bookworm
  docker info >/dev/null || die "packages for $machine Linux are built in a container here; install and start Docker"
  docker run --rm --platform "linux/$machine" --security-opt label=disable --volume "$PWD:/source:ro" --volume "swarmd-build-$machine:/build" \
    --env CARGO_TARGET_DIR=/build/target --env CARGO_HOME=/build/cargo --env SWARM_PACKAGE_DIR=/packages \
    --env "SOURCE_DATE_EPOCH=$(git log -1 --format=%ct 2>/dev/null || true)" "$image" \
    sh -c '/source/deploy/package/build.sh >&2 && tar -C /packages -cf - .' | tar -C "$built" -xf -
  cargo build --release --locked -p swarmctl
  binaries=${CARGO_TARGET_DIR:-target}/release
}

case $machine in x86_64 | aarch64) ;; *) die "MACHINE must be x86_64 or aarch64, not $machine" ;; esac
mkdir -p "$bindir" "$packages"
[ -w "$bindir" ] || die "cannot write to $bindir; choose another directory with BINDIR=DIR"
built=$(mktemp -d "$packages.XXXXXX")
trap 'rm -rf "$built"' EXIT
if [ "$machine" = "$own" ] && [ -e /etc/debian_version ]; then build_here; else build_in_container; fi

# The earlier packages for this architecture make way. Those of another build are kept, to undo a failed upgrade.
descriptions_in() { grep -ls "\"machine\": \"$machine\"" "$1"/swarmd*.json || true; }
remove_from() { descriptions_in "$1" | while read -r file; do rm -f "$file" "${file%.json}"; done; }
build=$(grep -ho '"build": "[^"]*"' "$built"/*.deb.json)
if [ -n "$(descriptions_in "$packages")" ] && ! grep -qs "$build" "$packages"/*.json; then
  mkdir -p "$packages/previous"
  remove_from "$packages/previous"
  descriptions_in "$packages" | while read -r file; do mv "${file%.json}"* "$packages/previous/"; done
fi
remove_from "$packages"
for description in "$built"/*.json; do mv "${description%.json}" "$description" "$packages/"; done
install -m 755 "$binaries/swarmctl" "$bindir/swarmctl"

echo "Installed $bindir/swarmctl, and the packages for $machine servers in $packages."
[ "$(command -v swarmctl)" -ef "$bindir/swarmctl" ] || echo "warning: put $bindir first in your PATH to use it" >&2
