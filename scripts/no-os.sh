#!/usr/bin/env bash
# Builds the crates in core/ without an operating system: with a sysroot that contains only `core` and `alloc`. So neither
# these crates nor their dependencies can use clocks, sockets, files or threads. The sysroot is made from the libraries of
# the pinned toolchain, so nothing has to be downloaded.
set -euo pipefail
cd "$(dirname "$0")/.."
target=$(rustc -vV | sed -n 's/^host: //p')
libraries=$(rustc --print target-libdir)
bare=$PWD/target/no-os/sysroot
mkdir -p "$bare/lib/rustlib/$target/lib"
for name in core alloc compiler_builtins; do
  cp -u "$libraries/lib$name"-*.r{lib,meta} "$bare/lib/rustlib/$target/lib/"
done

# First check that the sysroot works as intended: a crate that uses std must not compile.
printf '#![no_std]\nextern crate std;\npub fn now() -> std::time::Instant { std::time::Instant::now() }\n' >"$bare/clock.rs"
if rustc --crate-type rlib --sysroot "$bare" --target "$target" "$bare/clock.rs" -o "$bare/clock.rlib" 2>/dev/null; then
  echo "no-os: a clock compiled without an operating system; the check proves nothing" >&2
  exit 1
fi

# With --target, the flags apply to the crates, but not to their build scripts and procedural macros.
crates=(core/*)
RUSTFLAGS="--sysroot $bare" cargo check --locked --target "$target" "${crates[@]/core\//--package=swarm-}"
echo "no-os: the crates in core/ build on core and alloc alone"
