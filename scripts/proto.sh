#!/usr/bin/env bash
# Checks that proto/src/generated matches the .proto files and the generator, by the digests that are stored with it.
# `make proto` generates both again.
#   proto.sh           checks
#   proto.sh --write   writes the digests
set -euo pipefail
cd "$(dirname "$0")/../proto"
digests=src/generated/SHA256SUMS
digest() { find proto generate/src generate/Cargo.lock src/generated -type f ! -name SHA256SUMS | LC_ALL=C sort | xargs sha256sum; }
if [ "${1:-}" = --write ]; then
  digest >"$digests"
elif ! digest | diff "$digests" - >&2; then
  echo "proto/src/generated is not what the .proto files say: run \`make proto\`" >&2
  exit 1
fi
