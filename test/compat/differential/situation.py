"""Which queues the steps since the last comparison may have affected, and how."""

from collections import Counter
from collections.abc import Iterable
from dataclasses import dataclass

from session import Action
from steps import Step


@dataclass
class Situation:
    actions: list[Action]
    arguments: dict[str, dict]  # by queue
    ready: Counter[str]  # before the actions
    consumed: set[str]  # the queues that had consumers
    expiring: set[str]  # the queues that may hold a message whose own TTL is 0

    def having(self, argument: str, *values: object) -> set[str]:
        """Returns the queues that have an argument, with one of the values if any are given."""
        return {queue for queue, given in self.arguments.items() if argument in given and (not values or given[argument] in values)}

    def limited(self) -> set[str]:
        return self.having("x-max-length") | self.having("x-max-length-bytes")

    def with_zero_ttl(self) -> set[str]:
        return self.having("x-message-ttl", 0) | self.expiring

    def includes(self, op: str) -> bool:
        return any(step.op == op for step, _ in self.actions)

    def targets(self, publish: Step) -> set[str]:
        if publish.exchange:
            return set(self.arguments)
        return {publish.queue, *publish.arguments.get("CC", []), *publish.arguments.get("BCC", [])} & self.arguments.keys()

    def published(self) -> set[str]:
        return {queue for step, _ in self.actions if step.op == "publish" for queue in self.targets(step)}

    def settled(self) -> set[str]:
        return {delivery.queue for _, delivery in self.actions if delivery}

    def requeued(self) -> Counter[str]:
        return Counter(delivery.queue for step, delivery in self.actions if delivery and step.requeue)

    def touched(self) -> set[str]:
        return self.published() | self.settled() | {step.queue for step, _ in self.actions if step.queue}

    def dead_letter_targets(self, queue: str) -> set[str]:
        arguments = self.arguments.get(queue, {})
        if arguments.get("x-dead-letter-exchange"):
            return set(self.arguments)
        return {arguments.get("x-dead-letter-routing-key")} & self.arguments.keys()

    def dead_lettered(self) -> Counter[str]:
        """Counts, for each queue, the queues that may have sent it dead letters."""
        dropping = self.limited() | self.with_zero_ttl()
        sources = {delivery.queue for step, delivery in self.actions if delivery and step.op != "ack" and not step.requeue}
        sources |= self.requeued().keys() & (dropping | self.having("x-delivery-limit"))
        sources |= self.published() & dropping
        sources |= self.touched() & self.expiring
        return Counter(target for source in self.downstream(sources, dropping) for target in self.dead_letter_targets(source))

    def downstream(self, queues: Iterable[str], among: Iterable[str]) -> set[str]:
        """Returns the queues, and those among the others that their dead letters can reach."""
        reached = set(queues)
        for _ in self.arguments:
            reached |= {target for queue in reached for target in self.dead_letter_targets(queue) if target in among}
        return reached
