"""What a program has observed on one broker, and how two such records differ."""

import collections
import json
from typing import NamedTuple

from wire import Incoming


class Topic(NamedTuple):
    """A series of observations. Their order is compared only within one topic."""

    kind: str
    queue: str = ""
    detail: str = ""


class Difference(NamedTuple):
    """The observations of one topic, from the first on which the brokers disagree."""

    topic: Topic
    rabbitmq: list
    warren: list

    def __str__(self) -> str:
        return f"# {' '.join(self.topic)}\n#   RabbitMQ: {self.rabbitmq[:3]}\n#   Warren:   {self.warren[:3]}"


Record = collections.defaultdict[Topic, list]


def describe(message: Incoming, prefix: str) -> dict:
    """Returns a message's route, flag, properties and headers, without what is particular to one run."""
    method = message.method
    fields = {"body": message.body.rstrip().decode(), "size": len(message.body), "route": [method.exchange, method.routing_key]}
    fields |= {name: value for name, value in vars(method).items() if name in ("redelivered", "reply_code")}
    fields |= {name: value for name, value in vars(message.header.properties).items() if value is not None}
    fields |= fields.pop("headers", {})
    for death in fields.get("x-death", []):
        del death["time"]
    return json.loads(json.dumps(fields).replace(prefix, ""))


def differences(rabbitmq: Record, warren: Record) -> list[Difference]:
    found = []
    for topic in rabbitmq.keys() | warren.keys():
        left, right = rabbitmq[topic], warren[topic]
        if left != right:
            shared = min(len(left), len(right))
            start = next((i for i in range(shared) if left[i] != right[i]), shared)
            found.append(Difference(topic, left[start:], right[start:]))
    return sorted(found)
