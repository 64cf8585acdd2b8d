"""Connects to any node of a cluster, and reconnects after a failure."""

import itertools
import os
import random
import time
from collections.abc import Callable

import pika
from pika.adapters.blocking_connection import BlockingChannel
from pika.adapters.utils.connection_workflow import AMQPConnectorException
from pika.exceptions import AMQPError

LOCAL = "amqp://localhost:5672,amqp://localhost:5673,amqp://localhost:5674"
URLS = os.environ.get("AMQP_URLS", LOCAL).split(",")


def declare(channel: BlockingChannel) -> None:
    channel.queue_declare("orders.dead", durable=True)
    arguments = {
        "x-queue-type": "quorum",
        "x-delivery-limit": 3,  # retries after the first attempt
        "x-delayed-retry-type": "failed",
        "x-delayed-retry-min": 500,  # milliseconds
        "x-delayed-retry-max": 10_000,
        "x-dead-letter-exchange": "",  # the default exchange
        "x-dead-letter-routing-key": "orders.dead",
    }
    channel.queue_declare("orders", durable=True, arguments=arguments)


def run(work: Callable[[BlockingChannel], None]) -> None:
    """Run work(channel), and reconnect and retry after each AMQP error."""
    delay = 0.1
    for url in itertools.cycle(URLS):
        parameters = pika.URLParameters(url)
        parameters.heartbeat = parameters.heartbeat or 10
        started = time.monotonic()
        try:
            with pika.BlockingConnection(parameters) as connection:
                channel = connection.channel()
                declare(channel)
                print(f"connected to {parameters.host}:{parameters.port}")
                work(channel)
                return
        except (AMQPError, AMQPConnectorException, OSError) as error:
            print(f"reconnecting after {error!r}")
        delay = 0.1 if time.monotonic() - started > 60 else min(2 * delay, 5)
        time.sleep(random.uniform(delay / 2, delay))
