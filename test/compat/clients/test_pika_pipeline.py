"""pika: three stages with atomic transactions pass each message exactly once, while workers and nodes are killed."""

import collections
import pathlib
import sys
import time
from collections.abc import Callable

import conftest
import nodes as clusters
import pika
import programs

STAGES = ["pika.stage.0", "pika.stage.1", "pika.stage.2"]
RESULTS = "pika.stage.results"
QUEUES = [*STAGES, RESULTS]
MESSAGES, NODE_KILLS = (100_000, 9) if conftest.FULL else (3000, 2)
WORKERS = 3 * len(STAGES)
WORKER_KILLS_PER_NODE_KILL = 4
CONSUMER_TIMEOUT_MS = 2000


def publish(url: str) -> None:
    with pika.BlockingConnection(pika.URLParameters(url)) as connection:
        channel = connection.channel()
        for queue in STAGES:
            channel.queue_declare(queue, durable=True, arguments={"x-atomic-transactions": True, "x-consumer-timeout": CONSUMER_TIMEOUT_MS})
        channel.queue_declare(RESULTS, durable=True)
        channel.tx_select()
        for number in range(MESSAGES):
            channel.basic_publish("", STAGES[0], str(number), pika.BasicProperties(delivery_mode=2))
            if number % 1000 == 0:
                channel.tx_commit()
        channel.tx_commit()


def count_messages(nodes: clusters.Nodes, queues: list[str]) -> int | None:
    """Returns the number of ready and unacknowledged messages, or None while a queue has no leader."""
    found = [q for q in nodes.status(nodes.running()[0])["queues"] if q["name"] in queues and q["leader"]]
    return sum(q["messages_ready"] + q["messages_unacked"] for q in found) if len(found) == len(queues) else None


def read_results(url: str) -> collections.Counter[str]:
    """Reads at least MESSAGES results, and then any others until the queue is silent."""
    bodies: collections.Counter[str] = collections.Counter()
    with pika.BlockingConnection(pika.URLParameters(url)) as connection:
        channel, last_arrival = connection.channel(), time.monotonic()
        for method, properties, body in channel.consume(RESULTS, inactivity_timeout=1):
            if method:
                assert "x-death" not in (properties.headers or {})
                bodies[body.decode()] += 1
                channel.basic_ack(method.delivery_tag)
                last_arrival = time.monotonic()
            elif bodies.total() >= MESSAGES or time.monotonic() > last_arrival + programs.PATIENCE:
                break
    return bodies


def test_each_message_passes_exactly_once_under_kills(nodes: clusters.Nodes, run: Callable[..., programs.Program], here: pathlib.Path) -> None:
    def start_worker(i: int) -> programs.Program:
        stage, first = i % len(STAGES), i // len(STAGES) % clusters.COUNT
        return run(sys.executable, "-Wignore", here / "stage_worker.py", *QUEUES[stage : stage + 2], *nodes.urls[first:], *nodes.urls[:first])

    def await_results(count: int) -> None:
        programs.until(lambda: (count_messages(nodes, [RESULTS]) or 0) >= count, f"{count} messages have passed")

    publish(nodes.urls[0])
    workers = [start_worker(i) for i in range(WORKERS)]
    kills, down = NODE_KILLS * WORKER_KILLS_PER_NODE_KILL, 0
    for kill in range(kills):
        await_results(MESSAGES * (kill + 1) // (kills + 2))
        workers[kill].kill()
        workers.append(start_worker(kill))
        node_kill, step = divmod(kill, WORKER_KILLS_PER_NODE_KILL)
        if step == 0:
            down = nodes.leader(QUEUES[node_kill % len(QUEUES)])
            nodes.kill(down)
        elif step == 2:
            nodes.start(down)
    await_results(MESSAGES)
    programs.until(lambda: count_messages(nodes, STAGES) == 0, "the stages are empty")

    got, want = read_results(nodes.urls[0]), collections.Counter(" ".join([str(number), *STAGES]) for number in range(MESSAGES))
    assert not want - got, "messages are missing"
    assert not got - want, "messages arrived twice"
    refusals = [line for worker in workers for line in worker.lines]
    assert all(line.startswith("PRECONDITION_FAILED - transaction was not committed") for line in refusals), set(refusals)
    print(f"{len(refusals)} transactions were refused")
    for worker in workers:
        worker.kill()
    for queue in QUEUES:
        nodes.drop(queue)
