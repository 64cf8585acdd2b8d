"""Listed differences that a program avoids. Each function returns the step to take instead, or None to omit it."""

from dataclasses import replace

from client import Client
from listed import Allowances
from steps import Step

REWRITES = Allowances()
TOPOLOGY_OPS = ("declare", "delete", "bind", "unbind", "declare_exchange", "delete_exchange")


def apply(step: Step, following: Step, client: Client) -> Step | None:
    for rewrite in REWRITES.values():
        step = step and rewrite(step, following, client)
    return step


def uses_quorum_queues(client: Client) -> bool:
    return any(queue.arguments["x-queue-type"] == "quorum" for queue in client.queues.values())


@REWRITES.row("`basic.qos` with existing consumers")
def resize(step: Step, _: Step, client: Client) -> Step | None:
    return None if step.op == "qos" and client.session(step.channel).consumers else step


@REWRITES.row("prefetch with automatic acknowledgement")
def prefetch_without_acks(step: Step, _: Step, client: Client) -> Step:
    if step.op == "consume" and step.no_ack and client.session(step.channel).prefetch and uses_quorum_queues(client):
        return replace(step, prefetch=0)
    return step


@REWRITES.row("a single active consumer of lower priority")
def priority_of_single_active_consumer(step: Step, _: Step, client: Client) -> Step:
    queue = client.queues.get(step.queue)
    if step.op == "consume" and queue and "x-single-active-consumer" in queue.arguments:
        return replace(step, priority=None)
    return step


@REWRITES.row("routing in a transaction")
def topology_change_in_transaction(step: Step, _: Step, client: Client) -> Step | None:
    has_publishes = any(action.step.op == "publish" for session in client.sessions.values() for action in session.uncommitted)
    return None if has_publishes and step.op in TOPOLOGY_OPS else step


@REWRITES.row("`basic.get`, purge or close after a publish or reject")
def overtaking(step: Step, following: Step, client: Client) -> Step:
    in_order = ["publish", "commit", "rollback"]
    if not uses_quorum_queues(client):
        in_order += ["get", "purge", "cancel"]
    return step if following.op in in_order and following.channel == step.channel else replace(step, pipelined=False)
