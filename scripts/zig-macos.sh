#!/usr/bin/env bash
# Compiles C and links for macOS on Apple silicon. zig includes the headers and symbols of Apple's C library, so it needs no SDK.
set -euo pipefail
arguments=()
while [ $# -gt 0 ]; do
  case $1 in
    # zig has its own name for the target.
    -arch) shift ;;
    --target=* | -mmacosx-version-min=*) ;;
    # The libc crate requests this library, which only the SDK has. swarmctl calls none of its functions.
    -liconv) ;;
    *) arguments+=("$1") ;;
  esac
  shift
done
exec zig cc -target aarch64-macos.11.0 "${arguments[@]}"
