#!/usr/bin/env bash
# Checks that the object of the fast path is built from its source, by the digests that are stored with it.
#   bpf.sh           compares the digests; needs no compiler
#   bpf.sh --build   also compiles the source with clang, and compares the object if the compiler's version is the same
#   bpf.sh --write   builds the object, and writes the digests
set -euo pipefail
cd "$(dirname "$0")/../worker/fast-path/bpf"
digests=SHA256SUMS
build() { # build FILE: without paths and debug information, so that the same compiler always writes the same bytes
  clang -O2 -g -Wall -Wextra -Werror -target bpf -mcpu=v2 -I"/usr/include/$(uname -m)-linux-gnu" \
    -ffile-prefix-map="$PWD=." -c forward.c -o "$1"
  llvm-strip --strip-debug --remove-section=.llvm_addrsig "$1"
}
version() { clang --version | head -1; }

if [ "${1:-}" = --write ]; then
  build forward.o
  { echo "# $(version)"; sha256sum forward.c forward.o; } >"$digests"
elif ! sha256sum --check --strict --quiet "$digests"; then
  echo "worker/fast-path/bpf/forward.o is not built from forward.c: run \`make bpf\`" >&2
  exit 1
fi
[ "${1:-}" = --build ] || exit 0
fresh=$(mktemp)
trap 'rm -f "$fresh"' EXIT
build "$fresh"
if [ "# $(version)" != "$(head -1 "$digests")" ]; then
  echo "bpf: forward.c compiles; forward.o is from another compiler ($(head -1 "$digests")), so only its digest was compared"
elif ! cmp "$fresh" forward.o; then
  echo "forward.c compiles to another object than forward.o: run \`make bpf\`" >&2
  exit 1
fi
