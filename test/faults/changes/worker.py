"""Runs one version of an application: worker.py URL PLAN.

PLAN is a JSON list of the queues to declare and consume, each on its own channel. The worker reports on its output
"ready", "got QUEUE NUMBER" before each acknowledgement, and at last "closed REASON" or "lost REASON" if the broker
ends a channel or the connection. It does not reconnect.
"""

import json
import os
import sys
import time
from functools import partial
from typing import Any, NoReturn

import pika
from pika.adapters.blocking_connection import BlockingChannel
from pika.adapters.utils.connection_workflow import AMQPConnectorException
from pika.exceptions import AMQPConnectionError, AMQPError

PREFETCH = 5
JOB_SECONDS = 0.001

jobs: list[tuple[BlockingChannel, int]] = []


def report(event: str) -> None:
    os.write(sys.stdout.fileno(), f"{event}\n".encode())


def end(event: str) -> NoReturn:
    report(event)
    os._exit(0)


def take(queue: str, channel: BlockingChannel, delivery: Any, _: Any, body: bytes) -> None:
    """Only notes the job. pika stays with one channel while it gets deliveries, so an ack here would starve the others."""
    report(f"got {queue} {body.decode()}")
    jobs.append((channel, delivery.delivery_tag))


def subscribe(channel: BlockingChannel, queue: dict[str, Any]) -> None:
    name = queue["name"]
    channel.queue_declare(name, durable=queue["durable"], arguments=queue["arguments"])
    channel.basic_qos(prefetch_count=PREFETCH)
    channel.add_on_cancel_callback(lambda _: end(f"closed the consumer of {name} was cancelled"))
    channel.basic_consume(name, partial(take, name), arguments=queue["consume"])


def run(url: str, plan: list[dict[str, Any]]) -> None:
    connection = pika.BlockingConnection(pika.URLParameters(url))
    channels = {queue["name"]: connection.channel() for queue in plan}
    for queue in plan:
        subscribe(channels[queue["name"]], queue)
    report("ready")

    while True:
        connection.process_data_events(time_limit=0.1)
        for name, channel in channels.items():
            if channel.is_closed and connection.is_open:
                end(f"closed the channel of {name}")

        time.sleep(JOB_SECONDS * len(jobs))
        for channel, tag in dict(jobs).items():
            channel.basic_ack(tag, multiple=True)
        jobs.clear()


def main() -> None:
    try:
        run(sys.argv[1], json.loads(sys.argv[2]))
    except (AMQPConnectionError, AMQPConnectorException, OSError) as error:
        end(f"lost {error!r}")
    except AMQPError as error:
        end(f"closed {error!r}")


if __name__ == "__main__":
    main()
