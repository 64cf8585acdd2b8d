"""Generates a random program from a seed. Odd seeds use classic queues, and even ones quorum queues."""

import random
from dataclasses import replace

from steps import EXCHANGES, Step

STEPS = 50
KEYS = ("a", "b", "a.b", "a.b.c", "")
PATTERNS = ("a", "b", "a.*", "#", "*.b.#", "a.#", "*", "")
LONG_TTL = 600_000  # the other TTL is 0, so that no result depends on the pace of a run

WEIGHTS = {"publish": 28, "consume": 8, "cancel": 3, "get": 10, "ack": 8, "nack": 8, "reject": 6, "qos": 5, "purge": 1, "close": 2, "declare": 3}
OPTIONAL_WEIGHTS = {
    "transactions": {"select_tx": 2, "commit": 7, "rollback": 2},
    "confirms": {"select_confirms": 3},
    "recover": {"recover": 2},
    "errors": {"bad_ack": 0.5},
    "exchanges": {"bind": 2, "unbind": 2, "declare_exchange": 1, "delete_exchange": 0.4},
    "deletions": {"delete": 1.5},
    "drops": {"drop": 1},
}
FEATURES = (*OPTIONAL_WEIGHTS, "dead letters", "limits", "priorities", "ttl", "single active", "cc", "large", "pipelining", "no ack")
# What RabbitMQ offers, or enforces exactly, for only one type.
TYPE_FEATURES = {
    "classic": ("byte limits", "refusals", "max priority", "auto-delete", "exclusive", "conditions"),
    "quorum": ("delivery limit",),
}


def generate(seed: int) -> list[Step]:
    return Generator(seed).program()


class Generator:
    """Each program has only some features, so that no feature always hides the effects of another."""

    def __init__(self, seed: int) -> None:
        self._random = random.Random(seed)
        self._type = "classic" if seed % 2 else "quorum"
        self._features = [feature for feature in FEATURES + TYPE_FEATURES[self._type] if self._chance(0.6)]
        self._names = [f"q{i}" for i in range(self._random.randint(1, 4))]
        self._queues = [self._queue(i) for i in range(len(self._names))]
        self._exchanges = [self._exchange(name) for name in EXCHANGES]
        self._bindings = [self._binding() for _ in range(6)]

    def program(self) -> list[Step]:
        program = list(self._queues)
        if "exchanges" in self._features:
            program += self._exchanges + self._bindings
        weights = dict(WEIGHTS)
        for feature in self._features:
            weights.update(OPTIONAL_WEIGHTS.get(feature, {}))
        channels = self._random.randint(1, 5)
        for number, op in enumerate(self._random.choices(list(weights), list(weights.values()), k=STEPS)):
            channel = program[-1].channel if program[-1].pipelined else self._random.randrange(channels)
            pipelined = op in ("publish", "ack", "nack", "reject") and self._uses("pipelining", 0.3)
            program.append(replace(self._step(op, number), channel=channel, pipelined=pipelined))
        return program

    def _chance(self, probability: float) -> bool:
        return self._random.random() < probability

    def _uses(self, feature: str, probability: float) -> bool:
        return feature in self._features and self._chance(probability)

    def _step(self, op: str, number: int) -> Step:
        choice = self._random.choice
        queue = choice(self._names)
        match op:
            case "publish":
                return self._publish(queue, number)
            case "consume":
                return self._consume(queue, number)
            case "get":
                return Step(op, queue=queue, no_ack=self._uses("no ack", 0.25))
            case "ack" | "nack" | "reject":
                multiple = op != "reject" and self._chance(0.4)
                requeue = op != "ack" and self._chance(0.5)
                return Step(op, pick=choice(range(8)), multiple=multiple, everything=multiple and self._chance(0.2), requeue=requeue)
            case "bad_ack":
                return Step(op, multiple=self._chance(0.5))
            case "cancel":
                return Step(op, pick=choice(range(4)))
            case "qos":
                return Step(op, prefetch=choice((0, 1, 2, 5)))
            case "purge":
                return Step(op, queue=queue)
            case "delete":
                return Step(op, queue=queue, if_unused=self._uses("conditions", 0.4), if_empty=self._uses("conditions", 0.5))
            case "declare":
                return choice(self._queues)
            case "declare_exchange":
                return choice(self._exchanges)
            case "delete_exchange":
                return Step(op, exchange=choice(EXCHANGES), if_unused=self._chance(0.5))
            case "bind":
                self._bindings.append(self._binding())
                return self._bindings[-1]
            case "unbind":
                return replace(choice(self._bindings), op=op)
        return Step(op)

    def _queue(self, index: int) -> Step:
        choice = self._random.choice
        arguments = {"x-queue-type": self._type}
        if self._uses("limits", 0.5):
            arguments |= self._limit()
        if self._uses("max priority", 0.6):
            arguments["x-max-priority"] = choice((1, 3, 9))
        if self._uses("ttl", 0.2):
            arguments["x-message-ttl"] = choice((0, LONG_TTL))
        if self._uses("single active", 0.25):
            arguments["x-single-active-consumer"] = True
        if self._uses("delivery limit", 0.5):
            arguments["x-delivery-limit"] = choice((0, 1, 2))
        if self._uses("dead letters", 0.7):
            arguments |= self._dead_letter_route(index)
        auto_delete, exclusive = self._uses("auto-delete", 0.2), self._uses("exclusive", 0.1)
        return Step("declare", queue=self._names[index], arguments=arguments, auto_delete=auto_delete, exclusive=exclusive)

    def _limit(self) -> dict:
        choice = self._random.choice
        arguments = {"x-max-length": choice((0, 1, 2, 3, 5))}
        if self._uses("byte limits", 0.3):
            arguments = {"x-max-length-bytes": choice((0, 25, 100))}
        if self._uses("refusals", 0.6):
            arguments["x-overflow"] = choice(("reject-publish", "reject-publish-dlx"))
        return arguments

    def _dead_letter_route(self, index: int) -> dict:
        if index == 0 and self._uses("exchanges", 0.4):
            return {"x-dead-letter-exchange": self._random.choice(EXCHANGES)}
        return {"x-dead-letter-exchange": "", "x-dead-letter-routing-key": self._names[(index + 1) % len(self._names)]}

    def _exchange(self, name: str) -> Step:
        arguments = {"alternate-exchange": self._random.choice(EXCHANGES)} if self._chance(0.25) else {}
        return Step("declare_exchange", exchange=name, arguments=arguments, auto_delete=self._uses("auto-delete", 0.15))

    def _headers(self) -> dict:
        return {name: self._random.randrange(2) for name in ("h", "i") if self._chance(0.5)}

    def _binding(self) -> Step:
        choice = self._random.choice
        exchange = choice(EXCHANGES)
        step = Step("bind", exchange=exchange, key=choice(PATTERNS if exchange == "topic" else KEYS[:2]))
        if exchange == "headers":
            step = replace(step, arguments={"x-match": choice(("all", "any"))} | self._headers())
        if self._chance(0.2):
            return replace(step, destination=choice(EXCHANGES))
        return replace(step, queue=choice(self._names))

    def _publish(self, queue: str, number: int) -> Step:
        choice = self._random.choice
        padding = choice((20_000, 300_000) if self._uses("large", 0.04) else (0, 0, 10, 40))
        step = Step("publish", label=f"m{number:02}", queue=queue, count=choice((1, 1, 1, 2, 4)), padding=padding, mandatory=self._chance(0.3))
        if self._uses("exchanges", 0.5):
            step = replace(step, queue="", exchange=choice(EXCHANGES), key=choice(KEYS), arguments=self._headers())
        if self._uses("priorities", 0.6):
            step = replace(step, priority=choice((0, 1, 2, 5, 200)))
        if self._uses("ttl", 0.1):
            step = replace(step, expiration=str(choice((0, LONG_TTL))))
        if self._uses("cc", 0.1):
            step = replace(step, arguments=step.arguments | {choice(("CC", "BCC")): [choice(self._names), "b"]})
        return step

    def _consume(self, queue: str, number: int) -> Step:
        no_ack = self._uses("no ack", 0.2)
        prefetch = None if no_ack else self._random.choice((None, None, 1, 1, 2, 3))
        priority = self._random.randrange(-9, 9) * STEPS + number  # no two consumers have the same
        return Step("consume", label=f"k{number}", queue=queue, no_ack=no_ack, prefetch=prefetch, priority=priority, exclusive=self._uses("exclusive", 0.1))
