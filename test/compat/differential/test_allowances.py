"""The comparison allows only what the manual lists. These tests need no broker."""

import pathlib
from collections import Counter

import pytest
from divergences import DIVERGENCES, Doubts
from masks import MASKS
from record import Difference, Topic
from rewrites import REWRITES
from session import Action, Delivery
from situation import Situation
from steps import Step

PAGE = pathlib.Path(__file__).parents[3] / "docs/reference/compatibility.md"
REQUEUE = Action(Step("nack", requeue=True), Delivery("q0", "get", 1))


@pytest.mark.parametrize("subject", [*MASKS, *REWRITES, *DIVERGENCES])
def test_allowance_has_a_row(subject):
    subjects = [line.split("|")[1].strip() for line in PAGE.read_text().splitlines() if line.startswith("|")]
    assert subject in subjects


@pytest.mark.parametrize(
    ("queue_type", "queue", "ready", "allowed"),
    [("quorum", "q0", 1, True), ("classic", "q0", 1, False), ("quorum", "q1", 1, False), ("quorum", "q0", 0, False)],
)
def test_requeue_excuses_only_its_quorum_queue_until_it_is_empty(queue_type, queue, ready, allowed):
    arguments = {name: {"x-queue-type": queue_type} for name in ("q0", "q1")}
    doubts = Doubts()
    doubts.update(Situation([REQUEUE], arguments, Counter(), set(), set()))
    later = Situation([], arguments, Counter(q0=ready, q1=ready), set(), set())
    doubts.update(later)
    assert bool(doubts.explain(Difference(Topic("deliveries", queue), ["a"], ["b"]), later)) == allowed
