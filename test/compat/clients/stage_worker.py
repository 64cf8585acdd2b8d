"""A pika worker of one pipeline stage: stage_worker.py SOURCE DESTINATION URL...

It moves messages with transactions, and tries the next URL when it loses its connection. It prints a line for each
transaction that the broker refuses.
"""

import itertools
import random
import sys
import time

import pika
from pika.adapters.blocking_connection import BlockingChannel

PREFETCH = 100
COMMIT_SHARE = 0.02  # of the messages, those that end a transaction
STALL_SHARE, STALL_SECONDS = 0.01, 2.5  # some transactions outlast the consumer timeout, so another worker competes


def work(channel: BlockingChannel, source: str, destination: str) -> None:
    channel.basic_qos(prefetch_count=PREFETCH)
    channel.tx_select()
    for method, properties, body in channel.consume(source, inactivity_timeout=0.1):
        if method:
            channel.basic_publish("", destination, body + b" " + source.encode(), properties)
            channel.basic_ack(method.delivery_tag)
        if not method or random.random() < COMMIT_SHARE:
            if method and random.random() < STALL_SHARE:
                time.sleep(STALL_SECONDS)
            channel.tx_commit()


def serve(url: str, source: str, destination: str) -> None:
    with pika.BlockingConnection(pika.URLParameters(url)) as connection:
        while True:
            try:
                with connection.channel() as channel:
                    work(channel, source, destination)
            except pika.exceptions.ChannelClosedByBroker as error:
                print(error.reply_text, flush=True)


if __name__ == "__main__":
    for next_url in itertools.cycle(sys.argv[3:]):
        try:
            serve(next_url, sys.argv[1], sys.argv[2])
        except (pika.exceptions.AMQPError, OSError):
            time.sleep(0.1)
