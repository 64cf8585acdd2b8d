"""Connects to any node of a cluster with aio-pika, and reconnects after a failure."""

import asyncio
import itertools
import os
import random
import time
from collections.abc import Awaitable, Callable

import aio_pika
from aio_pika.abc import AbstractChannel
from aio_pika.exceptions import AMQPError, ChannelInvalidStateError
from yarl import URL

LOCAL = "amqp://localhost:5672,amqp://localhost:5673,amqp://localhost:5674"
URLS = [URL(url) for url in os.environ.get("AMQP_URLS", LOCAL).split(",")]


async def run(work: Callable[[AbstractChannel], Awaitable[None]]) -> None:
    """Run work(channel), and retry on the next node after each AMQP error."""
    delay = 0.1
    for url in itertools.cycle(URLS):
        started = time.monotonic()
        try:
            connection = await aio_pika.connect(url.with_query({"heartbeat": "10", **url.query}), timeout=5)
            async with connection:
                print(f"connected to {url.host}:{url.port}")
                await work(await connection.channel(on_return_raises=True))
                return
        except (AMQPError, ChannelInvalidStateError, OSError, asyncio.CancelledError) as error:
            # aio-pika reports missed heartbeats as CancelledError. Stop only if this task itself was cancelled.
            task = asyncio.current_task()
            if task and task.cancelling():
                raise
            print(f"reconnecting after {error!r}")
        delay = 0.1 if time.monotonic() - started > 60 else min(2 * delay, 5)
        await asyncio.sleep(random.uniform(delay / 2, delay))
