#!/usr/bin/env python3
"""Checks that every relative link in the Markdown files leads to a file, and to a heading if it names one."""
import re
import subprocess
import sys
from collections.abc import Iterator
from functools import cache
from pathlib import Path

ROOT = Path(__file__).resolve().parents[1]
CODE_BLOCK = re.compile(r"^ *```.*?^ *```", re.MULTILINE | re.DOTALL)
LINK = re.compile(r"\]\((?![a-z]+:)([^)#\s]*)(?:#([^)\s]*))?\)")


def prose(page: Path) -> str:
    return CODE_BLOCK.sub("", page.read_text())


@cache
def anchors(page: Path) -> set[str]:
    """As GitHub derives them from the headings."""
    found: set[str] = set()
    for heading in re.findall(r"^#+ (.*)", prose(page), re.MULTILINE):
        base = re.sub(r"[^\w\- ]", "", re.sub(r"\]\([^)]*\)", "", heading).lower()).replace(" ", "-")
        numbered = (f"{base}-{number}" if number else base for number in range(len(found) + 1))
        found.add(next(anchor for anchor in numbered if anchor not in found))
    return found


def broken(page: Path, text: str) -> Iterator[str]:
    for path, anchor in LINK.findall(text):
        target = (page.parent / path).resolve() if path else page
        if not target.exists() or (anchor and target.suffix == ".md" and anchor not in anchors(target)):
            yield f"{path}#{anchor}" if anchor else path


def main() -> bool:
    sample = "[a](LICENSE) [b](gone.md) [c](#swarmd) [d](#gone)"
    assert list(broken(ROOT / "README.md", sample)) == ["gone.md", "#gone"], "links: a broken link was not found"
    names = subprocess.run(["git", "ls-files", "*.md"], cwd=ROOT, check=True, capture_output=True, text=True).stdout.splitlines()
    wrong = [(name, link) for name in names for link in broken(ROOT / name, prose(ROOT / name))]
    for name, link in wrong:
        print(f"{name} links to {link}, which does not exist", file=sys.stderr)
    if not wrong:
        print(f"links: all work in {len(names)} pages")
    return bool(wrong)


if __name__ == "__main__":
    sys.exit(main())
