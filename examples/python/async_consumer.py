"""Consumes clicks with asyncio, through whichever node is available."""

import asyncio

from aio_pika.abc import AbstractChannel
from async_broker import run


async def consume(channel: AbstractChannel) -> None:
    await channel.set_qos(prefetch_count=100)
    queue = await channel.declare_queue("clicks", durable=True)
    messages = queue.iterator()

    def on_cancel(_: object) -> None:  # by the broker, for example because the queue was deleted
        asyncio.ensure_future(messages.close())  # awaiting it here would block the channel

    (await channel.get_underlay_channel()).on_consumer_cancel_callbacks.add(on_cancel)
    async for message in messages:
        print("handled", message.message_id)
        await message.ack()
    raise ConnectionError("the consumer has ended")


asyncio.run(run(consume))
