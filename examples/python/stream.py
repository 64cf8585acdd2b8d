"""Appends its arguments to a stream, and prints the messages that it has not read before."""

import contextlib
import sys

import pika
from pika.adapters.blocking_connection import BlockingChannel
from pika.spec import Basic, BasicProperties

import broker


def append(channel: BlockingChannel, events: list[str]) -> None:
    arguments = {"x-queue-type": "stream", "x-max-age": "7D"}
    channel.queue_declare("events", durable=True, arguments=arguments)
    channel.confirm_delivery()
    for event in events:
        channel.basic_publish("", "events", event, mandatory=True)


def read(channel: BlockingChannel) -> None:
    def handle(channel: BlockingChannel, method: Basic.Deliver, properties: BasicProperties, body: bytes) -> None:
        print((properties.headers or {})["x-stream-offset"], body.decode())
        channel.basic_ack(method.delivery_tag or 0)

    arguments = {"x-stream-offset": "first", "x-stream-automatic-offset-tracking": True}
    channel.basic_qos(prefetch_count=100)
    channel.basic_consume("events", handle, consumer_tag="billing", arguments=arguments)
    channel.start_consuming()


if __name__ == "__main__":
    with pika.BlockingConnection(pika.URLParameters(broker.URLS[0])) as connection:
        append(connection.channel(), sys.argv[1:])
        with contextlib.suppress(KeyboardInterrupt):
            read(connection.channel())
