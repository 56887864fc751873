#!/usr/bin/env python3
"""Checks that the files and directories that ARCHITECTURE.md names exist.

`manager: audit/` is a path below that crate's `src`. Further paths in the same line belong to the crate that was named last.
"""
import re
import sys
from collections.abc import Iterator
from pathlib import Path

ROOT = Path(__file__).resolve().parents[1]
PATH = re.compile(r"`(?:([\w-]+): )?([\w/]+(?:\.rs|/))`")


def sources() -> dict[str, Path]:
    """The `src` of each crate, by the name of the crate's directory."""
    manifests = [*ROOT.glob("*/Cargo.toml"), *ROOT.glob("*/*/Cargo.toml")]
    return {manifest.parent.name: manifest.parent / "src" for manifest in manifests}


def missing(text: str) -> Iterator[str]:
    crates = sources()
    for line in text.splitlines():
        crate = ""
        for named, path in PATH.findall(line):
            crate = named or crate
            if not (crates.get(crate, ROOT) / path).exists():
                yield f"{crate}: {path}" if crate else path


def main() -> bool:
    assert list(missing("`cli: main.rs`, `gone.rs`")) == ["cli: gone.rs"], "routes: a missing file was not found"
    wrong = list(missing((ROOT / "ARCHITECTURE.md").read_text()))
    for path in wrong:
        print(f"ARCHITECTURE.md names {path}, which does not exist", file=sys.stderr)
    if not wrong:
        print("routes: every path in ARCHITECTURE.md exists")
    return bool(wrong)


if __name__ == "__main__":
    sys.exit(main())
