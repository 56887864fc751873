#!/usr/bin/env python3
"""Checks that swarmd exports every metric that the alerts, the dashboard and the manual name, and that each metric is in the manual."""
import re
import sys
from pathlib import Path

MANUAL = Path("docs/reference/metrics.md")
USERS = [MANUAL, Path("docs/guides/monitoring.md"), Path("docs/guides/security.md"), *Path("deploy/monitoring").iterdir()]


def exported() -> set[str]:
    """The names in the code, without those in its tests."""
    files = Path("daemon/src/metrics").glob("*.rs")
    code = "".join(file.read_text().split("#[cfg(test)]")[0] for file in files)
    return set(re.findall(r'"(swarmd_[a-z_]+)"', code))


def main() -> None:
    known = exported()
    if len(known) < 30:
        sys.exit(f"found only {len(known)} metrics in the code: does this script still read the right place?")
    wrong = []
    for file in USERS:
        named = set(re.findall(r"\bswarmd_[a-z_]+", file.read_text()))
        wrong += [f"{file} names {name}, which swarmd does not export" for name in sorted(named - known)]
        if file == MANUAL:
            wrong += [f"{file} does not explain {name}" for name in sorted(known - named)]
    if wrong:
        sys.exit("\n".join(wrong))
    print(f"metrics: {len(known)}, all in the manual")


main()
