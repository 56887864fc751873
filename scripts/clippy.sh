#!/usr/bin/env bash
# Runs a cargo command with Clippy as the compiler of the workspace: clippy.sh cargo test …. Lints and tests then share one
# build; `cargo clippy` before `cargo test` would compile everything twice. Warnings are errors.
set -euo pipefail
cd "$(dirname "$0")/.."
export RUSTC_WORKSPACE_WRAPPER=clippy-driver CLIPPY_ARGS=-Dwarnings__CLIPPY_HACKERY__

# `cargo clippy` passes its arguments in CLIPPY_ARGS, which is not documented. So a bad line must be refused first.
bad=$(mktemp -d)
trap 'rm -rf "$bad"' EXIT
echo 'pub fn length(list: &Vec<u8>) -> usize { list.len() }' >"$bad/bad.rs"
if clippy-driver rustc --crate-type lib --emit metadata --out-dir "$bad" "$bad/bad.rs" 2>/dev/null; then
  echo "clippy.sh: a line with a warning was accepted; this check proves nothing" >&2
  exit 1
fi
"$@"
