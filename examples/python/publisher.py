"""Publishes one order for each line of standard input: an ID, a space and an amount."""

import sys

import pika
from pika.adapters.blocking_connection import BlockingChannel

import broker

line = sys.stdin.readline()  # kept until it is confirmed, even across connections


def publish(channel: BlockingChannel) -> None:
    global line
    channel.confirm_delivery()
    while line:
        order_id, _, amount = line.strip().partition(" ")
        properties = pika.BasicProperties(message_id=order_id, delivery_mode=2)  # the mode is for RabbitMQ
        # Raises an exception after a nack, a return or a lost connection.
        channel.basic_publish("", "orders", amount, properties, mandatory=True)
        print("confirmed", order_id)
        line = sys.stdin.readline()


broker.run(publish)
