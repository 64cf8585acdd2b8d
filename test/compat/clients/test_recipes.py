"""The programs of docs/develop/python.md keep its promises. test_examples.py compares the page with their files."""

import sys
from collections.abc import Callable

import programs
import pytest
from nodes import Nodes
from programs import Program
from test_examples import ATTEMPTS, EXAMPLES, dead_letter, printed

CLICKS = 3000
LONG_JOB_SECONDS = 5  # more than the three heartbeat timeouts after which a node closes a silent connection
Start = Callable[..., Program]


@pytest.fixture
def start(nodes: Nodes, run: Start) -> Start:
    """Starts an example with the addresses of all nodes, and a heartbeat timeout of one second."""
    for queue in ("clicks", "orders", "orders.dead"):
        nodes.drop(queue)
    env = {"AMQP_URLS": ",".join(f"{url}?heartbeat=1" for url in nodes.urls)}
    return lambda name, *arguments: run(sys.executable, "-B", "-u", EXAMPLES / "python" / name, *arguments, env=env)


@pytest.mark.parametrize("fail", [Nodes.kill, Nodes.freeze])
def test_asyncio_programs_lose_nothing_when_their_node_fails(nodes: Nodes, start: Start, fail: Callable[[Nodes, int], None]) -> None:
    consumer = start("async_consumer.py")
    consumer.await_line(f"connected to 127.0.0.1:{nodes.port(0)}")
    publisher = start("async_publisher.py", CLICKS)
    consumer.await_line("handled")

    fail(nodes, 0)
    try:
        for program in (publisher, consumer):
            program.await_line("reconnecting")
            program.await_line("connected to")
    finally:
        if 0 in nodes.running():
            nodes.kill(0)

    assert "all confirmed" in publisher.finish()
    programs.until(lambda: len(printed(consumer, "handled")) == CLICKS, "the consumer handles every click")


def test_the_asyncio_consumer_declares_a_deleted_queue_again(nodes: Nodes, start: Start) -> None:
    consumer = start("async_consumer.py")
    start("async_publisher.py", 1).finish()
    consumer.await_line("handled click-0")
    nodes.drop("clicks")
    start("async_publisher.py", 2).finish()
    consumer.await_line("handled click-1")


def test_a_long_job_keeps_its_connection(start: Start) -> None:
    worker, publisher = start("long_jobs.py"), start("publisher.py")
    publisher.tell(f"long {LONG_JOB_SECONDS}")
    publisher.tell("next 0")
    worker.await_line("started long")
    assert worker.await_line("") == "handled long"
    assert worker.await_line("") == "started next"  # so the node has received the acknowledgement


def test_a_long_job_is_repeated_after_a_crash(nodes: Nodes, start: Start) -> None:
    worker = start("long_jobs.py")
    start("publisher.py").tell("interrupted 2")
    worker.await_line("started interrupted")
    nodes.kill(0)
    worker.await_line("started interrupted")
    worker.await_line("handled interrupted")


def test_a_failing_job_is_dead_lettered(nodes: Nodes, start: Start) -> None:
    worker = start("long_jobs.py")
    start("publisher.py").tell("poison twelve")
    for _ in range(ATTEMPTS):
        worker.await_line("failed poison")
    assert dead_letter(nodes.urls[0]).message_id == "poison"
