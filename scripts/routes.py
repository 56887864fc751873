#!/usr/bin/env python3
"""Checks that the files and directories named in the architecture pages and in the crates' headers exist.

`manager: audit/` is a path below that crate's `src`. Further paths in the same line belong to the crate that was named last.
In the list of entry points in a crate's header, paths belong to that crate.
"""
import re
import sys
from collections.abc import Iterator
from pathlib import Path

ROOT = Path(__file__).resolve().parents[1]
PATH = re.compile(r"`(?:([\w-]+): )?([\w/]+(?:\.rs|/))`")
REFERENCE_PAGES = ["dependencies.md", "glossary.md", "invariants.md", "storage.md"]
ENTRY_POINTS = re.compile(r"^//! Entry points:\n(?://!.*\n)*", re.MULTILINE)


def sources() -> dict[str, Path]:
    """The `src` of each crate, by the name of the crate's directory."""
    manifests = [*ROOT.glob("*/Cargo.toml"), *ROOT.glob("*/*/Cargo.toml")]
    return {manifest.parent.name: manifest.parent / "src" for manifest in manifests}


def missing(text: str, own_crate: str = "") -> Iterator[str]:
    crates = sources()
    for line in text.splitlines():
        crate = own_crate
        for named, path in PATH.findall(line):
            crate = named or crate
            if not (crates.get(crate, ROOT) / path).exists():
                yield f"{crate}: {path}" if crate else path


def missing_in_header(code: str, crate: str) -> Iterator[str]:
    return missing("".join(ENTRY_POINTS.findall(code)), crate)


def pages() -> Iterator[Path]:
    development = ROOT / "docs/development"
    yield ROOT / "ARCHITECTURE.md"
    yield from (development / name for name in REFERENCE_PAGES)
    yield from sorted(development.glob("design/*.md"))


def wrong_paths() -> Iterator[tuple[Path, str]]:
    """Each file that names a missing path, with that path."""
    for page in pages():
        yield from ((page, path) for path in missing(page.read_text()))
    for crate, source in sorted(sources().items()):
        for file in filter(Path.exists, [source / "lib.rs", source / "main.rs"]):
            yield from ((file, path) for path in missing_in_header(file.read_text(), crate))


def main() -> bool:
    assert list(missing("`cli: main.rs`, `gone.rs`")) == ["cli: gone.rs"], "routes: a missing file was not found"
    header = "//! Entry points:\n//!\n//! - `main.rs`, `gone.rs`\n\n// `ignored.rs`\n"
    assert list(missing_in_header(header, "cli")) == ["cli: gone.rs"], "routes: a missing entry point was not found"
    wrong = list(wrong_paths())
    for file, path in wrong:
        print(f"{file.relative_to(ROOT)} names {path}, which does not exist", file=sys.stderr)
    if not wrong:
        print("routes: every path in the architecture pages and the crates' headers exists")
    return bool(wrong)


if __name__ == "__main__":
    sys.exit(main())
