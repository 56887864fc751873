#!/usr/bin/env python3
"""Runs one tier of tests with cargo-nextest, and repeats the failures that may be chance.

nextest's own retries are not used: they cannot tell a timeout from a panic or a lost write, and run beside other tests.
"""
import argparse
import json
import os
import random
import re
import subprocess
import sys
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from xml.etree import ElementTree

CONFIG = Path(".config/nextest.toml")
# nextest keeps its reports here, also with another CARGO_TARGET_DIR.
REPORTS = Path("target/nextest")
NEXTEST = [os.environ.get("NEXTEST", "cargo-nextest"), "nextest"]
E2E = "swarm-tests::e2e"
# `scenario` in tests/src/world.rs prints this line.
MAY_BE_RETRIED = "--- this failure may be retried"
MAX_FLAKY = 2
FIXED_SEED = 1
# Most tests wait more than they compute.
TESTS_PER_CPU = 2.5
# nextest's exit code if all tests ran and some failed.
TESTS_FAILED = 100


@dataclass(frozen=True)
class Selection:
    profile: str
    filterset: str


TIERS = {
    "quick": Selection("default", "not (group(slow) | group(alone) | group(packages))"),
    "full": Selection("default", "all()"),
    "docker": Selection("docker", "all()"),
    "podman": Selection("default", f"binary_id(={E2E}) & test(/^runtimes::/)"),
}


@dataclass(frozen=True)
class Failure:
    binary: str
    name: str
    output: str

    def may_be_retried(self) -> bool:
        # Each test fails with one panic. Another one is from a command or from a thread of the test.
        has_other_panic = self.output.count("panicked at") > 1
        return self.binary == E2E and MAY_BE_RETRIED in self.output.splitlines() and not has_other_panic


def failures_in(report: str) -> list[Failure]:
    """The failed tests in a JUnit report."""
    failed = (case for case in ElementTree.fromstring(report).iter("testcase") if {"failure", "error"} & {part.tag for part in case})
    return [Failure(case.attrib["classname"], case.attrib["name"], output_of(case)) for case in failed]


def output_of(case: ElementTree.Element) -> str:
    return case.findtext("system-out", "") + "\n" + case.findtext("system-err", "")


def judge(failures: list[Failure], passes_alone: Callable[[Failure], bool]) -> tuple[bool, list[str]]:
    """Whether the run is green, and what to print. No test is repeated if the run is red anyway."""
    final = [failure for failure in failures if not failure.may_be_retried()]
    if final or len(failures) > MAX_FLAKY:
        why = "a failure that is never retried" if final else f"more than {MAX_FLAKY} failures"
        return False, [*(f"FAILED {failure.binary} {failure.name}" for failure in failures), f"nothing was repeated: the run has {why}"]
    flaky = [failure for failure in failures if passes_alone(failure)]
    lines = [f"--- first failure of {failure.name}\n{failure.output}" for failure in flaky]
    lines += [f"FLAKY {failure.name}: passed when repeated alone; find the cause of the failure above" for failure in flaky]
    lines += [f"FAILED {failure.name}: failed again alone" for failure in failures if failure not in flaky]
    return len(flaky) == len(failures), lines


def run(selection: Selection) -> int:
    jobs = int(TESTS_PER_CPU * len(os.sched_getaffinity(0)))
    flags = ["--profile", selection.profile, "--filterset", selection.filterset, "--test-threads", str(jobs)]
    return subprocess.run([*NEXTEST, "run", "--locked", "--workspace", *flags]).returncode


def passes_alone(failure: Failure) -> bool:
    print(f"repeating {failure.name} alone", flush=True)
    return run(Selection("retry", f"binary_id(={failure.binary}) & test(={failure.name})")) == 0


def unknown_names(config: str, listing: str) -> list[str]:
    """The tests that the configuration names, and that are not in nextest's listing."""
    known = {name for suite in json.loads(listing)["rust-suites"].values() for name in suite["testcases"]}
    return sorted(set(re.findall(r"test\(=([^)]+)\)", config)) - known)


def check_config() -> None:
    """nextest ignores an unknown name, so a slow test that is renamed would silently join the quick tier."""
    command = [*NEXTEST, "list", "--locked", "--workspace", "--message-format", "json"]
    listing = subprocess.run(command, stdout=subprocess.PIPE, text=True, check=True).stdout
    if unknown := unknown_names(CONFIG.read_text(), listing):
        sys.exit(f"{CONFIG} names tests that do not exist: {', '.join(unknown)}")


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("tier", choices=TIERS)
    parser.add_argument("--seed", type=int, help=f"for property and crash tests (default: a fresh one for full, otherwise {FIXED_SEED})")
    args = parser.parse_args()
    os.chdir(Path(__file__).resolve().parents[1])
    default_seed = random.getrandbits(32) if args.tier == "full" else FIXED_SEED
    seed = str(default_seed if args.seed is None else args.seed)
    os.environ.update(PROPTEST_RNG_SEED=seed, CRASH_SEED=seed)
    seeds = f"PROPTEST_RNG_SEED={seed} CRASH_SEED={seed}"
    print(seeds, flush=True)

    check_config()
    selection = TIERS[args.tier]
    status = run(selection)
    if status != TESTS_FAILED:
        return status
    failures = failures_in((REPORTS / selection.profile / "junit.xml").read_text())
    if not failures:
        sys.exit("nextest failed, but its report has no failed test")
    is_green, lines = judge(failures, passes_alone)
    print(*lines, f"{'green' if is_green else 'red'}, with {seeds}", sep="\n")
    return 0 if is_green else TESTS_FAILED


if __name__ == "__main__":
    sys.exit(main())
