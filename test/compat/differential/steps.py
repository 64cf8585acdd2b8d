"""The steps of which programs consist, and their text form: one JSON object on each line."""

import json
from dataclasses import asdict, dataclass, field

EXCHANGES = ("direct", "fanout", "topic", "headers")  # each exchange is named after its type
CONNECTIONS = 3  # channel n uses connection n % CONNECTIONS


@dataclass(frozen=True)
class Step:
    """One operation. A step that has nothing to act on does nothing, so any part of a program is a program."""

    op: str
    channel: int = 0
    pipelined: bool = False  # the next step follows without a pause
    label: str = ""  # of a consumer, or of published messages
    queue: str = ""
    exchange: str = ""
    destination: str = ""  # the exchange that a binding leads to
    key: str = ""
    arguments: dict = field(default_factory=dict)  # or the headers of a message
    auto_delete: bool = False
    exclusive: bool = False
    if_unused: bool = False
    if_empty: bool = False
    count: int = 1
    padding: int = 0
    mandatory: bool = False
    priority: int | None = None
    expiration: str | None = None
    no_ack: bool = False
    prefetch: int | None = None
    pick: int = 0  # selects one of the channel's deliveries or consumers
    multiple: bool = False
    everything: bool = False  # settles with the delivery tag 0
    requeue: bool = False

    def given(self) -> dict:
        """Returns the fields that differ from their defaults."""
        return {name: value for name, value in asdict(self).items() if value != DEFAULTS[name]}


DEFAULTS = asdict(Step(""))


def to_text(program: list[Step]) -> str:
    return "\n".join(json.dumps(step.given()) for step in program)


def from_text(text: str) -> list[Step]:
    return [Step(**json.loads(line)) for line in text.splitlines() if line.startswith("{")]
