"""pika and the stream client rstream read each other's messages.

The expected values are RabbitMQ 4.3's. To check that, run the tests with RABBITMQ_URL set to
amqp://guest:guest@HOST:PORT/ of a RabbitMQ that has the stream plugin on port 5552.
"""

import asyncio
import datetime
import os
import subprocess
import sys
import uuid

import nodes as clusters
import pages
import pika
import pytest
import rstream

import cluster

RABBITMQ = os.environ.get("RABBITMQ_URL")
SECONDS = 30  # until a message must have arrived

TIME = datetime.datetime(2023, 11, 14, 22, 13, 20, tzinfo=datetime.UTC)
TIME_MS = 1_700_000_000_000
UUID = uuid.UUID("00010203-0405-0607-0809-0a0b0c0d0e0f")


class Nodes(clusters.Nodes):
    """The stream protocol uses the ports below the AMQP ports, which cluster.free_base_port also checks."""

    def stream_port(self, node):
        return self.port(node) - clusters.COUNT

    def _options(self, node):
        return ["--stream-listen", f"127.0.0.1:{self.stream_port(node)}"]


class Stream:
    """A new stream, with a client of each protocol."""

    def __init__(self, url, stream_port):
        parameters = pika.URLParameters(url)
        self._login = {"host": parameters.host, "port": stream_port, "username": "guest", "password": "guest"}
        self.name = "s" + uuid.uuid4().hex[:12]
        self.channel = pika.BlockingConnection(parameters).channel()
        self.channel.confirm_delivery()
        self.channel.basic_qos(prefetch_count=10)
        self.channel.queue_declare(self.name, durable=True, arguments={"x-queue-type": "stream"})

    def from_pika(self, body=b"body", exchange="", **properties):
        """Publishes with pika, and returns the stream's first message as rstream reads it."""
        self.channel.basic_publish(exchange, self.name, body, pika.BasicProperties(**properties))
        return self.read_with_rstream()

    def read_with_rstream(self):
        async def read():
            messages = asyncio.Queue()
            async with rstream.Consumer(**self._login) as consumer:
                start = rstream.ConsumerOffsetSpecification(rstream.OffsetType.FIRST, None)
                await consumer.subscribe(self.name, lambda m, _: messages.put_nowait(m), decoder=rstream.amqp_decoder, offset_specification=start)
                return await asyncio.wait_for(messages.get(), SECONDS)

        return asyncio.run(read())

    def from_rstream(self, **sections):
        """Publishes with rstream, and returns the method, properties and body that pika reads."""

        async def send():
            async with rstream.Producer(**self._login) as producer:
                await producer.send_wait(self.name, rstream.AMQPMessage(**sections), timeout=SECONDS)

        asyncio.run(send())
        return next(self.read_with_pika())

    def send_sub_batch(self, bodies, compression):
        async def send():
            confirms = asyncio.Queue()
            async with rstream.Producer(**self._login) as producer:
                messages = [rstream.AMQPMessage(body=body) for body in bodies]
                await producer.send_sub_entry(self.name, messages, compression, on_publish_confirm=confirms.put_nowait)
                assert (await asyncio.wait_for(confirms.get(), SECONDS)).is_confirmed

        asyncio.run(send())

    def read_with_pika(self):
        return self.channel.consume(self.name, arguments={"x-stream-offset": "first"}, inactivity_timeout=SECONDS)


@pytest.fixture(scope="module")
def addresses(request, tmp_path_factory):
    """The URL for pika and the port for rstream, which belong to different nodes."""
    if RABBITMQ:
        yield RABBITMQ, 5552
        return
    nodes = Nodes(request.getfixturevalue("binary"), tmp_path_factory.mktemp("streams"))
    try:
        nodes.start()
        yield nodes.urls[0], nodes.stream_port(1)
    finally:
        if request.session.testsfailed:
            print(nodes.logs())
        nodes.stop()


@pytest.fixture
def stream(addresses):
    s = Stream(*addresses)
    yield s
    s.channel.queue_delete(s.name)
    s.channel.connection.close()


def typed(name, value):
    """A value of an AMQP 1.0 type that Python lacks."""
    return {"TYPE": name, "VALUE": value}


def present(fields):
    return {name: value for name, value in fields.items() if value is not None}


def test_rstream_reads_properties(stream):
    stream.channel.queue_bind(stream.name, "amq.direct", stream.name)
    m = stream.from_pika(
        exchange="amq.direct",
        content_type="text/plain",
        content_encoding="identity",
        delivery_mode=2,
        priority=7,
        correlation_id=UUID.urn,
        reply_to="a b/c",
        expiration="60000",
        message_id="id",
        timestamp=TIME_MS // 1000,
        type="order",
        user_id="guest",
        app_id="shop",
    )
    assert m.body == b"body"
    assert m.header._asdict() == {"durable": True, "priority": 7, "ttl": 60000, "first_acquirer": True, "delivery_count": 0}
    assert m.message_annotations == {b"x-exchange": b"amq.direct", b"x-routing-key": stream.name.encode(), b"x-basic-type": b"order"}
    assert present(m.properties._asdict()) == {
        "message_id": b"id",
        "user_id": b"guest",
        "reply_to": b"/queues/a%20b%2Fc",
        "correlation_id": UUID,
        "content_type": b"text/plain",
        "content_encoding": b"identity",
        "creation_time": TIME_MS,
        "group_id": b"shop",
    }


def test_rstream_reads_headers(stream):
    same = {"null": None, "true": True, "false": False, "int": -1, "long": 1 << 40, "double": 1.5, "bytes": b"\xff"}
    sent = same | {"text": "é", "time": TIME, "array": [1, "a"], "table": {"a": [True]}}
    m = stream.from_pika(headers=sent | {"x-" + key: value for key, value in sent.items()} | {"CC": ["copy"], "BCC": ["blind"]})

    simple = {key.encode(): value for key, value in same.items()} | {b"text": "é".encode(), b"time": TIME_MS}
    assert m.application_properties == simple
    assert m.message_annotations == {b"x-" + key: value for key, value in simple.items()} | {
        b"x-array": [1, b"a"],
        b"x-table": {b"a": [True]},
        b"x-cc": [b"copy"],
        b"x-exchange": b"",
        b"x-routing-key": stream.name.encode(),
    }


def test_rstream_reads_a_dead_letter(stream):
    arguments = {"x-message-ttl": 0, "x-dead-letter-exchange": "", "x-dead-letter-routing-key": stream.name}
    source = stream.channel.queue_declare("", exclusive=True, arguments=arguments).method.queue
    stream.channel.basic_publish("", source, b"body")
    annotations = stream.read_with_rstream().message_annotations
    (death,) = annotations[b"x-opt-deaths"]
    assert death.pop(b"first-time") == death.pop(b"last-time")
    assert death == {b"queue": source.encode(), b"reason": b"expired", b"count": 1, b"exchange": b"", b"routing-keys": [source.encode()]}
    assert annotations[b"x-first-death-queue"] == source.encode()


def test_pika_reads_properties(stream):
    method, properties, body = stream.from_rstream(
        body=b"body",
        header=rstream.Header(durable=True, priority=7, ttl=60000),
        message_annotations={"x-exchange": "orders", "x-routing-key": "new", "x-basic-type": "order"},
        properties=rstream.Properties(
            message_id=UUID,
            user_id=b"someone else",  # the stream protocol does not check it
            to="lost",
            subject="lost",
            reply_to="/queues/a%20b",
            correlation_id=7,
            content_type="text/plain",
            content_encoding="identity",
            absolute_expiry_time=TIME_MS,
            creation_time=TIME_MS + 999,
            group_id="shop",
            group_sequence=1,
            reply_to_group_id="lost",
        ),
    )
    assert (method.exchange, method.routing_key, body) == ("orders", "new", b"body")
    assert present(vars(properties)) == {
        "content_type": "text/plain",
        "content_encoding": "identity",
        "headers": {"x-stream-offset": 0},
        "delivery_mode": 2,
        "priority": 7,
        "correlation_id": "7",
        "reply_to": "a b",
        "expiration": "60000",
        "message_id": UUID.urn,
        "timestamp": TIME_MS // 1000,
        "type": "order",
        "user_id": "someone else",
        "app_id": "shop",
    }


def test_pika_reads_headers(stream):
    numbers = {"UBYTE": 255, "USHORT": 65535, "UINT": (1 << 32) - 1, "ULONG": 1 << 40, "BYTE": -1, "SHORT": -300, "INT": -70000, "LONG": -1 << 40}
    values = numbers | {"FLOAT": 1.5, "DOUBLE": 2.5, "BOOL": True, "NULL": None, "STRING": "é", "SYMBOL": "a", "BINARY": b"\xff"}
    sent = {name: typed(name, value) for name, value in values.items()} | {"TIMESTAMP": typed("TIMESTAMP", TIME_MS + 999)}
    nested = {"x-list": [1, "a"], "x-map": {"a": [True]}}
    method, properties, _ = stream.from_rstream(
        body=b"body",
        application_properties=sent,
        message_annotations={"x-" + name: value for name, value in sent.items()} | nested,
        properties=rstream.Properties(message_id=b"\xff", correlation_id="c" * 256),
    )
    values["TIMESTAMP"] = TIME
    ids = {"x-message-id": b"\xff", "x-correlation-id": "c" * 256}
    assert properties.headers == values | {"x-" + name: value for name, value in values.items()} | nested | ids | {"x-stream-offset": 0}
    assert (method.exchange, method.routing_key, properties.message_id, properties.correlation_id) == ("", stream.name, None, None)


def test_a_value_body_stays_encoded(stream):
    _, properties, body = stream.from_rstream(value="text")
    assert (properties.type, body) == ("amqp-1.0", b"\x00\x53\x77\xa1\x04text")


def test_an_encoded_body_becomes_a_value(stream):
    assert stream.from_pika(b"\x00\x53\x77\xa1\x04text", type="amqp-1.0").value == b"text"


@pytest.mark.parametrize("compression", [rstream.CompressionType.No, rstream.CompressionType.Gzip])
def test_pika_reads_a_sub_batch(stream, compression):
    if RABBITMQ and compression != rstream.CompressionType.No:
        pytest.skip("RabbitMQ does not deliver compressed sub-batches over AMQP")
    bodies = [b"a", b"b", b"c"]
    stream.send_sub_batch(bodies, compression)
    deliveries = stream.read_with_pika()
    for offset, want in enumerate(bodies):
        _, properties, body = next(deliveries)
        assert (properties.headers["x-stream-offset"], body) == (offset, want)


def test_the_manuals_program_prints_what_it_shows(addresses):
    if RABBITMQ:
        pytest.skip("needs a new cluster on this machine")
    blocks = dict(pages.sections(cluster.ROOT / "docs" / "develop" / "stream-protocol.md")["Try it"])
    program = blocks["python"].replace("5552", str(addresses[1]))
    assert subprocess.check_output([sys.executable, "-c", program], text=True, timeout=SECONDS) == blocks["text"]
