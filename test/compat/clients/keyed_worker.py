"""A pika worker of a keyed queue: keyed_worker.py QUEUE JOURNAL URL...

It appends a line to the journal for each message, and tries the next URL when it loses its connection.
"""

import itertools
import random
import sys
import time

import pika

REQUEUED_SHARE = 0.02


def work(queue: str, path: str, url: str) -> None:
    parameters = pika.URLParameters(url)
    with pika.BlockingConnection(parameters) as connection, open(path, "ab", buffering=0) as journal:
        channel = connection.channel()
        channel.basic_qos(prefetch_count=5)
        for method, properties, body in channel.consume(queue):
            time.sleep(random.random() / 250)  # workers overtake each other
            if random.random() < REQUEUED_SHARE:
                channel.basic_nack(method.delivery_tag)
                continue
            journal.write(f"done {parameters.port} {properties.headers['key']} {body.decode()}\n".encode())
            channel.basic_ack(method.delivery_tag)


if __name__ == "__main__":
    for next_url in itertools.cycle(sys.argv[3:]):
        try:
            work(sys.argv[1], sys.argv[2], next_url)
        except (pika.exceptions.AMQPError, OSError):
            time.sleep(0.1)
