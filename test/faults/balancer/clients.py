"""Runs pika clients that reconnect: clients.py HOST CA_FILE.

They have long heartbeats and no timeout for being blocked, so only the balancer can move them to another node.
Each line of output is a client's name and an event. The idle consumers get messages after a line of input.
"""

import itertools
import os
import ssl
import sys
import threading
import time
from collections.abc import Callable
from functools import partial

import pika
from pika.adapters.blocking_connection import BlockingChannel
from pika.adapters.utils.connection_workflow import AMQPConnectorException
from pika.exceptions import AMQPError

NODES = 3
BUSY_QUEUES = [f"jobs{i}" for i in range(2 * NODES)]
IDLE_QUEUES = [f"rare{i}" for i in range(NODES)]
BODY = os.urandom(4000)  # several packets
PAUSE = 0.5
TLS = pika.SSLOptions(ssl.create_default_context(cafile=sys.argv[2]), "broker.test")

Work = Callable[[str, BlockingChannel], None]
idleness_ended = threading.Event()


def report(name: str, event: str) -> None:
    os.write(sys.stdout.fileno(), f"{name} {event}\n".encode())


def connect(name: str) -> pika.BlockingConnection:
    properties = {"connection_name": name}
    parameters = pika.ConnectionParameters(sys.argv[1], ssl_options=TLS, heartbeat=600, client_properties=properties)
    return pika.BlockingConnection(parameters)


def publish(name: str, channel: BlockingChannel, rounds: int | None = None) -> None:
    channel.confirm_delivery()
    for _ in itertools.islice(itertools.count(), rounds):
        for queue in BUSY_QUEUES + (IDLE_QUEUES if idleness_ended.is_set() else []):
            channel.basic_publish("", queue, BODY, mandatory=True)
        report(name, "served")
        channel.connection.sleep(PAUSE)


def consume(name: str, channel: BlockingChannel, queue: str) -> None:
    channel.basic_qos(prefetch_count=5)
    for delivery, _, _ in channel.consume(queue):
        channel.basic_ack(delivery.delivery_tag)
        report(name, "served")


def run(name: str, work: Work, connected: threading.Event) -> None:
    while True:
        try:
            with connect(name) as connection:
                connected.set()
                work(name, connection.channel())
        except (AMQPError, AMQPConnectorException, OSError) as error:
            report(name, repr(error))
        time.sleep(PAUSE)


def start(name: str, work: Work) -> None:
    """Wait until the client has connected, so that the balancer gives the next one to another node."""
    connected = threading.Event()
    threading.Thread(target=run, args=(name, work, connected), daemon=True).start()
    connected.wait()
    report(name, "started")


def main() -> None:
    with connect("setup") as connection:
        channel = connection.channel()
        for queue in BUSY_QUEUES + IDLE_QUEUES:
            channel.queue_declare(queue, durable=True, arguments={"x-queue-leader-locator": "balanced"})
    for i, queue in enumerate(BUSY_QUEUES):
        start(f"worker-{i}", partial(consume, queue=queue))
    for i, queue in enumerate(IDLE_QUEUES):
        start(f"idle-{i}", partial(consume, queue=queue))
    for i in range(NODES):
        start(f"publisher-{i}", publish)
    start("web", partial(publish, rounds=1))
    for _ in sys.stdin:
        idleness_ended.set()


if __name__ == "__main__":
    main()
