#!/usr/bin/env python3
"""Checks that an end-to-end test runs every command that `doctor` can name as a fix."""
import re
import sys
from pathlib import Path

CHECKS = Path("core/health/src")
COMMANDS = CHECKS / "commands.rs"
# It selects among the commands of a fix, and writes none.
CHOICE = CHECKS / "firewall/choice.rs"
TESTS = Path("tests/e2e")


def code(file: Path) -> str:
    """Without comments and without the tests of the file itself."""
    text = file.read_text().split("#[cfg(test)]\nmod tests")[0]
    return re.sub(r"^\s*//.*$", "", text, flags=re.M)


def main() -> None:
    commands = re.findall(r"^pub fn (\w+)", code(COMMANDS), re.M)
    if len(commands) < 20:
        sys.exit(f"found only {len(commands)} commands in {COMMANDS}: does this script still read the right place?")
    tests = "".join(file.read_text() for file in TESTS.rglob("*.rs"))
    run = set(re.findall(r"\bcommands::(\w+)\(", tests))
    wrong = [f"no test in {TESTS} runs the command of commands::{name}" for name in commands if name not in run]
    for file in sorted(CHECKS.rglob("*.rs")):
        # `trace` explains single packets, and has tests of its own.
        if file in (COMMANDS, CHOICE) or "trace" in file.parts or file.name.endswith("tests.rs"):
            continue
        written = [text for text in re.findall(r"`([^`]*)`", code(file)) if not text.startswith("{")]
        written += re.findall(r'fix: (?:format!\()?"([a-z][^"]*)"', code(file))
        wrong += [f"{file} writes the command `{text}` itself: put it into {COMMANDS.name}" for text in written]
    if wrong:
        sys.exit("\n".join(wrong))
    print(f"fixes: {len(commands)} commands, all run by tests")


main()
