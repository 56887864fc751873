"""Tests how run_tests.py judges a run."""
import unittest
from pathlib import Path

from run_tests import E2E, MAY_BE_RETRIED, Failure, failures_in, judge, unknown_names


def timeout(name: str) -> Failure:
    return Failure(E2E, name, f"the first output\n{MAY_BE_RETRIED}\n")


class JudgeTest(unittest.TestCase):
    def never_repeat(self, failure: Failure) -> bool:
        self.fail(f"{failure.name} was repeated")

    def test_two_tests_that_pass_alone_are_flaky_and_green(self) -> None:
        is_green, lines = judge([timeout("a"), timeout("b")], lambda _: True)
        self.assertTrue(is_green)
        self.assertEqual([line.split(":")[0] for line in lines[2:]], ["FLAKY a", "FLAKY b"])
        self.assertIn("the first output", lines[0])

    def test_second_failure_is_red(self) -> None:
        is_green, lines = judge([timeout("a"), timeout("b")], lambda failure: failure.name == "a")
        self.assertEqual((is_green, lines[-1]), (False, "FAILED b: failed again alone"))

    def test_three_failures_are_red(self) -> None:
        self.assertFalse(judge([timeout("a"), timeout("b"), timeout("c")], self.never_repeat)[0])

    def test_only_marked_end_to_end_failures_are_repeated(self) -> None:
        two_panics = f"panicked at cli.rs\n{MAY_BE_RETRIED}\npanicked at world.rs"
        for final in [Failure(E2E, "b", "a lost write"), Failure(E2E, "b", two_panics), Failure("swarm-state", "b", MAY_BE_RETRIED)]:
            self.assertFalse(judge([timeout("a"), final], self.never_repeat)[0])

    def test_harness_prints_the_same_mark(self) -> None:
        self.assertIn(f'"{MAY_BE_RETRIED}"', (Path(__file__).parents[1] / "tests/src/world.rs").read_text())

    def test_report_gives_failed_and_crashed_tests_with_their_output(self) -> None:
        report = """<testsuites><testsuite>
            <testcase classname="x" name="passed"/>
            <testcase classname="x" name="failed"><failure/><system-out>out</system-out><system-err>err</system-err></testcase>
            <testcase classname="y" name="crashed"><error/></testcase>
        </testsuite></testsuites>"""
        self.assertEqual(failures_in(report), [Failure("x", "failed", "out\nerr"), Failure("y", "crashed", "\n")])

    def test_renamed_test_is_found_in_the_configuration(self) -> None:
        listing = '{"rust-suites": {"x": {"testcases": {"a::b": {}}}}}'
        self.assertEqual(unknown_names("test(=a::b) | test(=a::old) | test(/^c::/)", listing), ["a::old"])


if __name__ == "__main__":
    unittest.main()
