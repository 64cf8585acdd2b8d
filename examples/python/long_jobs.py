"""Works on each order for as many seconds as its body says, without missing a heartbeat."""

import time
from concurrent.futures import ThreadPoolExecutor, wait
from typing import cast

from pika.adapters.blocking_connection import BlockingChannel
from pika.exceptions import ConsumerCancelled
from pika.spec import Basic, BasicProperties

import broker

worker = ThreadPoolExecutor(max_workers=1)


def work(body: bytes) -> None:
    time.sleep(int(body))  # your job, which must not use the channel


def on_message(channel: BlockingChannel, method: Basic.Deliver, properties: BasicProperties, body: bytes) -> None:
    print("started", properties.message_id)
    job = worker.submit(work, body)
    while not wait([job], timeout=0.5).done:
        channel.connection.process_data_events()  # sends heartbeats
    tag = cast(int, method.delivery_tag)
    if job.exception():
        channel.basic_reject(tag, requeue=True)
        print("failed", properties.message_id, job.exception())
    else:
        channel.basic_ack(tag)
        print("handled", properties.message_id)


def consume(channel: BlockingChannel) -> None:
    channel.basic_qos(prefetch_count=1)
    channel.basic_consume("orders", on_message)
    channel.start_consuming()
    raise ConsumerCancelled


broker.run(consume)
