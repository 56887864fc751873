#!/usr/bin/env python3
"""Checks the order of the repository's directories, and that the top modules of a crate import each other in no circle.

Imports are `use crate::…`, `use super::…`, and such paths inside of code. A crate's tests may import any of its modules.
"""
import json
import os
import re
import subprocess
import sys
import tempfile
from collections import defaultdict
from functools import cache
from pathlib import Path

# A crate may depend on crates in its own directory, and on those in lower rows. ARCHITECTURE.md shows the same rows.
ROWS = [["tests"], ["daemon"], ["manager", "worker", "cli"], ["lib"], ["proto"], ["core"]]
ROW_OF = {directory: number for number, row in enumerate(ROWS) for directory in row}

# How many places are named for each step of a circle.
SHOWN = 5
Imports = dict[str, dict[str, list[str]]]

# Comments, strings and characters: they may contain anything.
TEXT = re.compile(r"""//[^\n]*|/\*.*?\*/|r(#*)".*?"\1|"(?:\\.|[^"\\])*"|'(?:\\.[^'\n]*|[^\\'\n])'""", re.S)
TEST = re.compile(r"#\[cfg\(test\)\]")
VISIBILITY = re.compile(r"\bpub\s*\([^)]*\)")
INLINE_MODULE = re.compile(r"\bmod\s+(\w+)\s*\{")
PATH = re.compile(r"(?<![\w:])(?:self\s*::\s*)?(crate|super(?:\s*::\s*super)*)\s*::\s*")


def dependencies() -> dict[str, list[str]]:
    """The directory of each crate in the workspace, with those of the crates that it or its tests depend on."""
    command = ["cargo", "metadata", "--locked", "--no-deps", "--format-version=1"]
    found = {}
    for package in json.loads(subprocess.check_output(command))["packages"]:
        crate = os.path.relpath(Path(package["manifest_path"]).parent)
        found[crate] = [os.path.relpath(used["path"]) for used in package["dependencies"] if "path" in used]
    return found


def may_depend(crate: str, used: str) -> bool:
    own = Path(crate).parts[0]
    other = Path(used).parts[0]
    return own == other or ROW_OF[own] < ROW_OF.get(other, -1)


def out_of_order(uses: dict[str, list[str]]) -> list[str]:
    """Describes each crate and dependency that does not fit the rows."""
    if outside := [crate for crate in uses if Path(crate).parts[0] not in ROW_OF]:
        return [f"{crate} is in none of these directories: {', '.join(ROW_OF)}" for crate in outside]
    wrong = [(crate, used) for crate in uses for used in uses[crate] if not may_depend(crate, used)]
    return [f"{crate} depends on {used}, which is not in a lower row" for crate, used in wrong]


def blank(match: re.Match[str]) -> str:
    return "\n" * match[0].count("\n")


def end_of_item(code: str, at: int) -> int:
    """The end of the item that begins here: its closing brace, or its semicolon."""
    depth = 0
    for at in range(at, len(code)):
        depth += (code[at] in "([{") - (code[at] in ")]}")
        if depth == 0 and code[at] in ";}":
            return at + 1
    return len(code)


def directory_of(file: Path) -> Path:
    """Where the modules that a file declares are."""
    return file.parent if file.stem in ("mod", "lib", "main") else file.with_suffix("")


def without_tests(file: Path) -> tuple[str, set[Path]]:
    """The code of a file without its tests, and the files that contain only tests."""
    source = file.read_text()
    code, test_files = TEXT.sub(blank, source), set()
    while test := TEST.search(code):
        end = end_of_item(code, test.end())
        item = code[test.start():end]
        if name := re.search(r"\bmod\s+(\w+)\s*;", item):
            test_files |= {directory_of(file) / name[1], directory_of(file) / f"{name[1]}.rs"}
            test_files |= {file.parent / path for path in re.findall(r'#\[path = "(.+?)"\]\s*mod tests;', source)}
        code = code[:test.start()] + "\n" * item.count("\n") + code[end:]
    return VISIBILITY.sub(blank, code), test_files


def first_names(code: str, at: int) -> list[str]:
    """The names that follow a path: one, or those of a group in braces."""
    if code[at] != "{":
        return re.split(r"\W", code[at:], maxsplit=1)[:1]
    group = code[at + 1:end_of_item(code, at) - 1]
    while nested := re.search(r"\{[^{}]*\}", group):
        group = group[:nested.start()] + group[nested.end():]
    return [name.strip().split("::")[0].strip() for name in group.split(",") if name.strip()]


@cache
def inline_modules(code: str) -> list[tuple[str, range]]:
    """The name and the extent of each `mod name { … }`. Cached, because generated code has thousands of paths."""
    return [(m[1], range(m.end(), end_of_item(code, m.start()))) for m in INLINE_MODULE.finditer(code)]


def module_of(src: Path, file: Path, code: str, at: int) -> list[str]:
    """The path of the module that contains this place."""
    names = list(file.relative_to(src).with_suffix("").parts)
    if names[-1] in ("mod", "lib", "main"):
        names.pop()
    return names + [name for name, extent in inline_modules(code) if at in extent]


def imports(src: Path) -> Imports:
    """For each top-level module, the others that it imports, with the places."""
    parsed = {file: without_tests(file) for file in sorted(src.rglob("*.rs"))}
    tests = {file for _, test_files in parsed.values() for file in test_files}
    files = {file: code for file, (code, _) in parsed.items() if not tests & {file, *file.parents}}
    top = {file.relative_to(src).parts[0].removesuffix(".rs") for file in files}
    root = "lib" if "lib" in top else "main"
    # What the root passes on belongs to the module or crate that it comes from, anything else to the root itself.
    owner: dict[str, str] = {}
    for module, names in re.findall(r"\buse\s+(?:crate\s*::\s*)?(\w+)\s*::([^;]+);", files[src / f"{root}.rs"]):
        owner |= dict.fromkeys(re.findall(r"\w+", names), module)
    owner |= {module: module for module in top}
    found: Imports = defaultdict(lambda: defaultdict(list))
    for file, code in files.items():
        own = file.relative_to(src).parts[0].removesuffix(".rs")
        names = []
        if own == root:
            # It names its modules without `crate::`.
            names = [(m.start(), m[1]) for m in re.finditer(r"(?<![\w:.])(\w+)\s*::", code) if m[1] in top]
        for path in PATH.finditer(code):
            up = path[1].count("super")
            if path[1] == "crate" or len(module_of(src, file, code, path.start())) == up:
                names += [(path.start(), name) for name in first_names(code, path.end())]
        for at, name in names:
            other = owner.get(name, root)
            if other != own:
                found[own][other].append(f"{file}:{code.count(chr(10), 0, at) + 1}")
    return found


def circle(found: Imports) -> list[str]:
    """The shortest circle, as a list of modules. Empty if there is none."""
    shortest: list[str] = []
    for start in sorted(found):
        ways, seen = [[start]], set()
        for way in ways:
            for other in sorted(found.get(way[-1], ())):
                if other == start and (not shortest or len(way) < len(shortest)):
                    shortest = way
                if other not in seen:
                    seen.add(other)
                    ways.append([*way, other])
    return shortest


def check(src: Path) -> list[str]:
    """Describes the shortest circle. Empty if there is none."""
    found = imports(src)
    way = circle(found)
    steps = []
    for one, other in zip(way, way[1:] + way[:1]):
        places = found[one][other]
        more = f" and {len(places) - SHOWN} more" if len(places) > SHOWN else ""
        steps.append(f"{one} imports {other}: {', '.join(places[:SHOWN])}{more}")
    return steps


def plant(src: Path, files: dict[str, str]) -> list[str]:
    for name, code in files.items():
        (src / name).parent.mkdir(parents=True, exist_ok=True)
        (src / name).write_text(code)
    return check(src)


def prove_order() -> None:
    """Checks this script on a correct order, and on each kind of wrong one."""
    assert out_of_order({"worker": ["worker/kernel", "lib/os"], "lib/os": []}) == [], "layers: a correct order was rejected"
    wrong: list[dict[str, list[str]]] = [{"core/model": ["proto"]}, {"cli": ["worker/http"]}, {"os": []}]
    for uses in wrong:
        assert out_of_order(uses), f"layers: {uses} was accepted"


def prove_circles() -> None:
    """Checks this script on a small crate: without a circle, with one only in tests, and with a real one."""
    with tempfile.TemporaryDirectory() as directory:
        src = Path(directory)
        tests = "#[cfg(test)]\nmod tests {\n    use crate::above::f;\n}\n// crate::above::f\n"
        clean = {
            "lib.rs": "mod above;\nmod below;\npub use above::f;\npub use other::T;\n",
            "above/mod.rs": "mod part;\nuse crate::{below::{g, h}};\n",
            "above/part.rs": "use super::f;\nuse crate::T;\n",
            "below.rs": tests,
        }
        assert plant(src, clean) == [], "layers: a circle was found where there is none"
        grouped = "use crate::{\n    above::f,\n};"
        for use in "use super::above::f;", "fn g() { crate::above::f() }", grouped, "use crate::f;":
            assert plant(src, {"below.rs": tests + use}), f"layers: the circle made by `{use}` was not found"


def crates() -> list[Path]:
    """The `src` of every crate that has one."""
    manifests = (path for depth in (1, 2, 3) for path in Path().glob("*/" * depth + "Cargo.toml"))
    sources = (manifest.parent / "src" for manifest in manifests if manifest.parts[0] != "target")
    return sorted(src for src in sources if (src / "lib.rs").exists() or (src / "main.rs").exists())


def main() -> bool:
    os.chdir(Path(__file__).resolve().parents[1])
    prove_order()
    prove_circles()
    misplaced = out_of_order(dependencies())
    for line in misplaced:
        print(line, file=sys.stderr)
    wrong = bool(misplaced)
    all_crates = crates()
    for crate in all_crates:
        if steps := check(crate):
            wrong = True
            print(f"{crate}: these import each other in a circle:", *steps, sep="\n  ", file=sys.stderr)
    if not wrong:
        print(f"layers: the {len(all_crates)} crates are in order, and none has a circle of imports")
    return wrong


if __name__ == "__main__":
    sys.exit(main())
