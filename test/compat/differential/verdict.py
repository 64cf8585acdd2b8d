"""Decides whether a program shows a repeatable difference that the manual does not list."""

from typing import NamedTuple

from lockstep import Brokers, Pace, Result, run
from shrink import shrink
from steps import Step, to_text

FAST = Pace(pause=0.003, patience=0.5)
SLOW = Pace(pause=0.03, patience=2)
REPEATS = 3
UNLISTED = "unlisted difference"


class Verdict(NamedTuple):
    outcome: str
    steps: int
    report: str = ""  # a program that can be replayed, with its differences as comments


def judge(brokers: Brokers, shrink_seconds: float, program: list[Step]) -> Verdict:
    """Both brokers are concurrent, so a difference counts only if slower runs repeat it."""
    result = run(program, brokers, FAST)
    if not result.unlisted:
        return Verdict(f"listed: {result.row}" if result.row else "same", result.steps)
    for _ in range(REPEATS):
        if not run(program, brokers, SLOW).unlisted:
            return Verdict("not repeatable", result.steps, report([], result))
    program = program[: result.steps]
    smaller = shrink(program, lambda candidate: bool(run(candidate, brokers, FAST).unlisted), shrink_seconds)
    confirmed = run(smaller, brokers, SLOW)
    return Verdict(UNLISTED, result.steps, report(smaller, confirmed) if confirmed.unlisted else report(program, result))


def report(program: list[Step], result: Result) -> str:
    return "\n".join([to_text(program), f"# after step {result.steps}", *map(str, result.unlisted)]).strip()
