"""Publishes as many clicks as its argument says, with many confirms in flight."""

import asyncio
import sys

from aio_pika import Message
from aio_pika.abc import AbstractChannel
from async_broker import run

IN_FLIGHT = 200
unconfirmed = {f"click-{n}": b"/checkout" for n in range(int(sys.argv[1]))}


async def publish(channel: AbstractChannel) -> None:
    await channel.declare_queue("clicks", durable=True)
    unsent = iter(list(unconfirmed.items()))  # shared by all senders

    async def send() -> None:
        for click_id, body in unsent:
            # Raises an exception after a nack, a return or a lost connection.
            await channel.default_exchange.publish(Message(body, message_id=click_id), "clicks")
            del unconfirmed[click_id]

    await asyncio.gather(*(send() for _ in range(IN_FLIGHT)))
    print("all confirmed")


asyncio.run(run(publish))
