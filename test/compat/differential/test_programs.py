"""Random programs have the same results on Warren as on RabbitMQ, except as the manual lists.

SEED             the first seed (1)
PROGRAMS         how many programs to run (1000)
JOBS             how many run at a time (8)
SHRINK_SECONDS   how long a program with a difference is reduced (60)
PROGRAM          the absolute path of a file with a printed program, which runs instead
"""

import collections
import multiprocessing
import os
import pathlib
from functools import partial

from generator import generate
from steps import from_text
from verdict import UNLISTED, judge


def setting(name, default):
    return int(os.environ.get(name) or default)


def chosen_programs():
    path = os.environ.get("PROGRAM")
    if path:
        return {path: from_text(pathlib.Path(path).read_text())}
    first = setting("SEED", 1)
    return {f"seed {seed}": generate(seed) for seed in range(first, first + setting("PROGRAMS", 1000))}


def test_no_unlisted_difference(brokers):
    programs = chosen_programs()
    outcomes = collections.defaultdict(list)
    steps = 0
    with multiprocessing.get_context("spawn").Pool(setting("JOBS", 8)) as pool:
        verdicts = pool.imap(partial(judge, brokers, setting("SHRINK_SECONDS", 60)), programs.values())
        for name, verdict in zip(programs, verdicts):
            outcomes[verdict.outcome].append(name)
            steps += verdict.steps
            if verdict.report:
                print(f"\n# {name}: {verdict.outcome}\n{verdict.report}", flush=True)
    print(f"\n{len(programs)} programs took {steps} steps")
    for outcome, names in sorted(outcomes.items()):
        print(f"{len(names):6} {outcome}")
    assert outcomes[UNLISTED] == []
