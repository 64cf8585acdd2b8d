"""Runs a program on both brokers, and compares their records after each step."""

import contextlib
import itertools
import time
import uuid
from dataclasses import dataclass, field, replace
from typing import NamedTuple

import rewrites
from client import Client
from divergences import Doubts
from record import Difference, differences
from situation import Situation
from steps import Step

ROUNDS_MIN = 6  # observations before a difference counts, however slow the machine is


class Brokers(NamedTuple):
    """The URLs of each broker's nodes."""

    rabbitmq: list[str]
    warren: list[str]


class Pace(NamedTuple):
    pause: float  # seconds for which the records must stay equal
    patience: float  # seconds for which they may differ


@dataclass
class Result:
    steps: int = 0  # how many were taken
    unlisted: list[Difference] = field(default_factory=list)
    row: str | None = None  # the listed difference that ended the program


def run(program: list[Step], brokers: Brokers, pace: Pace) -> Result:
    prefix = f"differential-{uuid.uuid4().hex[:8]}-"
    clients = [Client(urls, prefix) for urls in brokers]
    with contextlib.ExitStack() as stack:
        for client in clients:
            stack.callback(client.clean_up)
        return Lockstep(*clients, pace).run(program + ending(program))


def ending(program: list[Step]) -> list[Step]:
    """Closes all channels and drains all queues, which shows the messages that are left."""
    owners = {step.queue: step.channel for step in reversed(program) if step.op == "declare"}
    closes = [Step("close", channel) for channel in sorted({step.channel for step in program})]
    return closes + [Step("consume", channel, label=f"rest-{queue}", queue=queue, no_ack=True) for queue, channel in sorted(owners.items())]


class Lockstep:
    def __init__(self, rabbitmq: Client, warren: Client, pace: Pace) -> None:
        self._rabbitmq, self._warren, self._pace = rabbitmq, warren, pace
        self._doubts = Doubts()

    def run(self, program: list[Step]) -> Result:
        now = self._begin(set())
        for number, (planned, following) in enumerate(itertools.pairwise([*program, Step("")]), 1):
            step = rewrites.apply(planned, following, self._rabbitmq)
            if step is None:
                continue
            self._perform(step)
            if step.pipelined or not now.actions:
                continue
            found = self._await_agreement()
            now.expiring |= {queue for done, _ in now.actions if done.expiration == "0" for queue in now.targets(done)}
            self._doubts.update(now)
            if found:
                unlisted = [difference for difference in found if not self._doubts.explain(difference, now)]
                return Result(number, unlisted, self._doubts.explain(found[0], now))
            now = self._begin(now.expiring)
        return Result(len(program))

    def _begin(self, expiring: set[str]) -> Situation:
        """Returns the situation in which the following steps are noted."""
        client = self._rabbitmq
        client.actions.clear()
        arguments = {queue: declaration.arguments for queue, declaration in client.queues.items()}
        consumed = {consumer.queue for session in client.sessions.values() for consumer in session.consumers.values()}
        return Situation(client.actions, arguments, client.ready.copy(), consumed, expiring)

    def _perform(self, step: Step) -> None:
        if self._rabbitmq.session(step.channel).covered_by(step) != self._warren.session(step.channel).covered_by(step):
            step = replace(step, multiple=False)  # deliveries from different queues got their tags in another order
        self._rabbitmq.perform(step)
        self._warren.perform(step)

    def _await_agreement(self) -> list[Difference]:
        """Waits until the records are equal and have stopped changing. Returns the differences if they remain."""
        deadline = time.monotonic() + self._pace.patience
        agreed = None
        rounds = 0
        while True:
            rounds += 1
            self._rabbitmq.observe()
            self._warren.observe()
            found = differences(self._rabbitmq.record, self._warren.record)
            state = None if found else (sum(map(len, self._warren.record.values())), self._warren.ready.copy())
            if state and state == agreed:
                return []
            if rounds >= ROUNDS_MIN and time.monotonic() > deadline:
                return found
            agreed = state
            time.sleep(self._pace.pause * rounds**2)
