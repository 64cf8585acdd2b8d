"""Listed differences in which messages a queue holds or delivers.

Each function returns the queues that may differ after a situation. A program goes on for as long as they do not.
"""

from collections import Counter

from listed import Allowances
from record import Difference
from situation import Situation

DIVERGENCES = Allowances()


@DIVERGENCES.row("the position of a requeued message")
def requeue_in_quorum_queue(now: Situation) -> set[str]:
    return now.requeued().keys() & now.having("x-queue-type", "quorum")


@DIVERGENCES.row("a requeue that exceeds a length limit")
def requeue_into_full_queue(now: Situation) -> set[str]:
    lengths = now.ready + now.requeued()
    candidates = now.requeued().keys() & now.limited() & now.consumed & now.having("x-queue-type", "classic")
    return {queue for queue in candidates if lengths[queue] > now.arguments[queue].get("x-max-length", 0)}


@DIVERGENCES.row("settling the deliveries of several consumers at once")
def settlement_for_several_holders(now: Situation) -> set[str]:
    deliveries = [delivery for _, delivery in now.actions if delivery]
    holders = {(queue, number if holder == "get" else holder) for queue, holder, number in deliveries}
    return {queue for queue, count in Counter(queue for queue, _ in holders).items() if count > 1}


@DIVERGENCES.row("the arrival of a dead letter")
def dead_letter_beside_other_operations(now: Situation) -> set[str]:
    return {queue for queue, sources in now.dead_lettered().items() if sources > 1 or queue in now.touched()}


@DIVERGENCES.row("a dead letter for a full queue")
def dead_letter_for_full_queue(now: Situation) -> set[str]:
    forwarding = now.having("x-overflow", "reject-publish-dlx") & now.having("x-dead-letter-exchange")
    refusing = now.dead_lettered().keys() & (now.having("x-overflow") - forwarding)
    return refusing | {source for source in now.arguments if now.dead_letter_targets(source) & refusing}


@DIVERGENCES.row("the settlements of a `tx.commit` that gets 406")
def refused_commit(now: Situation) -> set[str]:
    return now.touched() if now.includes("commit") and now.published() & now.having("x-overflow") else set()


@DIVERGENCES.row("`reject-publish` with a waiting consumer")
def message_that_fits_only_a_consumer(now: Situation) -> set[str]:
    small = now.having("x-max-length", 0) | now.having("x-max-length-bytes")
    return (now.published() | now.dead_lettered().keys()) & now.having("x-overflow") & small & now.consumed


@DIVERGENCES.row("a message that expires behind one that lives longer")
def expiry_behind_the_head(now: Situation) -> set[str]:
    return now.touched() & now.expiring


@DIVERGENCES.row("an expired message in a full queue")
def expiry_in_full_queue(now: Situation) -> set[str]:
    return (now.touched() | now.dead_lettered().keys()) & now.with_zero_ttl() & now.limited()


@DIVERGENCES.row("expired messages in the count of `basic.get`")
def count_with_expired_messages(now: Situation) -> set[str]:
    counted = {step.queue for step, _ in now.actions if step.op == "get"}
    return counted & now.expiring & (now.having("x-dead-letter-exchange") | now.having("x-queue-type", "quorum"))


@DIVERGENCES.row("the order within a `tx.commit`")
def commit_that_settles_and_publishes(now: Situation) -> set[str]:
    return now.settled() & now.published() if now.includes("commit") else set()


class Doubts:
    """The queues whose messages may differ, by row. Such a difference can stay hidden until the queue is empty."""

    def __init__(self) -> None:
        self._queues: dict[str, set[str]] = {row: set() for row in DIVERGENCES}

    def update(self, now: Situation) -> None:
        for row, affected in DIVERGENCES.items():
            outlasts_messages = affected is dead_letter_for_full_queue  # a waiting dead letter is not ready anywhere
            remaining = {queue for queue in self._queues[row] if now.ready[queue] or outlasts_messages}
            self._queues[row] = now.downstream(remaining | affected(now), now.dead_lettered())

    def explain(self, difference: Difference, now: Situation) -> str | None:
        """Returns the row that allows a difference, if there is one."""
        concerned = {difference.topic.queue}
        if difference.topic.kind == "confirms" or (difference.topic.kind in ("errors", "responses") and now.includes("commit")):
            concerned = now.published() & now.having("x-overflow")
        return next((row for row, queues in self._queues.items() if queues & concerned), None)
