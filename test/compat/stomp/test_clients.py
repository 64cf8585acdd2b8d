"""stomp.py, stomp.js and Spring's relay exchange messages with pika, which is connected to another node."""

import time

import brokers
import pika
import programs
import pytest

LIBRARIES = ["stomp.py", "stomp.js", "spring"]
ALL_VERSIONS = ["stomp.py-1.0", "stomp.py-1.1", *LIBRARIES]
TEXT = "grüße, 世界".encode()
# Each STOMP header with its AMQP property.
PROPERTIES = [
    ("content-type", "text/plain", "content_type", "text/plain"),
    ("content-encoding", "identity", "content_encoding", "identity"),
    ("persistent", "true", "delivery_mode", 2),
    ("priority", "3", "priority", 3),
    ("correlation-id", "c1", "correlation_id", "c1"),
    ("expiration", "600000", "expiration", "600000"),
    ("amqp-message-id", "m1", "message_id", "m1"),
    ("timestamp", "1700000000", "timestamp", 1700000000),
    ("type", "greeting", "type", "greeting"),
    ("user-id", "guest", "user_id", "guest"),
    ("app-id", "tests", "app_id", "tests"),
]
AS_HEADERS = {header: value for header, value, _, _ in PROPERTIES}
AS_PROPERTIES = {field: value for _, _, field, value in PROPERTIES}


@pytest.fixture
def queue(channel, name):
    channel.queue_declare(name, durable=True)
    return name


def get(channel, queue):
    """Waits for a message, and returns its method, properties and body."""
    return programs.until(lambda: (message := channel.basic_get(queue, auto_ack=True))[0] and message, f"{queue} has a message")


@pytest.mark.parametrize("client", ALL_VERSIONS)
def test_pika_receives_body_headers_and_properties(connect, channel, queue, client):
    connect(client).request("SEND", {"destination": f"/queue/{queue}", "colour": "grün", **AS_HEADERS}, TEXT)
    method, properties, body = get(channel, queue)
    assert (method.exchange, method.routing_key, body) == ("", queue, TEXT)
    assert {field: getattr(properties, field) for field in AS_PROPERTIES} == AS_PROPERTIES
    assert properties.headers["colour"] == "grün"
    assert not properties.headers.keys() & {"destination", *AS_HEADERS}


@pytest.mark.parametrize("client", ALL_VERSIONS)
def test_the_client_receives_body_headers_and_properties(connect, channel, queue, client):
    connection = connect(client)
    connection.request("SUBSCRIBE", {"id": "s", "destination": f"/queue/{queue}"})
    headers = {"colour": "grün", "small": -5, "large": 2**40, "table": {"a": 1}, "array": [1]}
    channel.basic_publish("", queue, TEXT, pika.BasicProperties(headers=headers, **AS_PROPERTIES))
    message = connection.expect("MESSAGE")
    assert message.body == TEXT
    assert message.headers.pop("message-id")
    assert message.headers == AS_HEADERS | {
        "subscription": "s",
        "destination": f"/queue/{queue}",
        "redelivered": "false",
        "content-length": str(len(TEXT)),
        "colour": "grün",
        "small": "-5",
        "large": str(2**40),
    }


@pytest.mark.parametrize("client", LIBRARIES)
def test_special_characters_in_headers_survive_both_directions(connect, channel, queue, client):
    value = "a:b\nc\\d"
    connection = connect(client)
    connection.request("SEND", {"destination": f"/queue/{queue}", "special": value})
    assert get(channel, queue)[1].headers["special"] == value
    channel.basic_publish("", queue, b"", pika.BasicProperties(headers={"special": value}))
    connection.request("SUBSCRIBE", {"id": "s", "destination": f"/queue/{queue}"})
    assert connection.expect("MESSAGE").headers["special"] == value


@pytest.mark.parametrize("client", LIBRARIES)
@pytest.mark.parametrize(
    "node, content_type, body",
    [(0, "text/plain", b"0123456789" * 30_000), (brokers.BINARY_NODE, "application/octet-stream", bytes(range(256)) * 100)],
    ids=["large", "binary"],
)
def test_a_body_survives_both_directions(connect, channel, queue, client, node, content_type, body):
    """stomp.js splits the large frame into WebSocket messages of 8 KiB."""
    connection = connect(client, node)
    connection.request("SEND", {"destination": f"/queue/{queue}", "content-type": content_type}, body)
    assert get(channel, queue)[2] == body
    channel.basic_publish("", queue, body)
    connection.request("SUBSCRIBE", {"id": "s", "destination": f"/queue/{queue}"})
    assert connection.expect("MESSAGE").body == body


@pytest.mark.parametrize("client", LIBRARIES)
@pytest.mark.parametrize("prefix, exchange", [("/topic", "amq.topic"), ("/exchange/amq.direct", "amq.direct")])
def test_an_exchange_routes_in_both_directions(connect, channel, queue, client, prefix, exchange):
    channel.queue_bind(queue, exchange, f"{queue}.out")
    connection = connect(client)
    connection.request("SUBSCRIBE", {"id": "s", "destination": f"{prefix}/{queue}.in"})
    connection.request("SEND", {"destination": f"{prefix}/{queue}.out"}, b"to pika")
    assert get(channel, queue)[2] == b"to pika"
    channel.basic_publish(exchange, f"{queue}.in", b"from pika")
    message = connection.expect("MESSAGE")
    assert (message.headers["destination"], message.body) == (f"{prefix}/{queue}.in", b"from pika")


@pytest.mark.parametrize("client", LIBRARIES)
def test_pika_responds_through_a_temporary_queue(connect, channel, queue, client):
    connection = connect(client)
    connection.request("SEND", {"destination": f"/queue/{queue}", "reply-to": "/temp-queue/replies"}, b"request")
    channel.basic_publish("", get(channel, queue)[1].reply_to, b"response")
    message = connection.expect("MESSAGE")
    assert (message.headers["subscription"], message.body) == ("/temp-queue/replies", b"response")


@pytest.mark.parametrize("client", LIBRARIES)
def test_the_client_responds_to_pika(connect, channel, queue, client):
    replies = channel.queue_declare("", exclusive=True).method.queue
    channel.basic_publish("", queue, b"request", pika.BasicProperties(reply_to=replies))
    connection = connect(client)
    connection.request("SUBSCRIBE", {"id": "s", "destination": f"/amq/queue/{queue}"})
    connection.request("SEND", {"destination": connection.expect("MESSAGE").headers["reply-to"]}, b"response")
    assert get(channel, replies)[2] == b"response"


@pytest.mark.parametrize("client", ALL_VERSIONS)
def test_only_unacknowledged_messages_return_to_the_queue(connect, channel, queue, client):
    for body in (b"1", b"2", b"3"):
        channel.basic_publish("", queue, body)
    connection = connect(client)
    connection.request("SUBSCRIBE", {"id": "s", "destination": f"/queue/{queue}", "ack": "client"})
    messages = [connection.expect("MESSAGE") for _ in range(3)]
    connection.request("ACK", messages[1].headers)
    connection.command("CLOSE")
    method, _, body = get(channel, queue)
    assert (body, method.redelivered, method.message_count) == (b"3", True, 0)


@pytest.mark.parametrize("client", ["stomp.py-1.1", *LIBRARIES])
def test_a_rejected_message_is_redelivered(connect, channel, queue, client):
    channel.basic_publish("", queue, b"again")
    connection = connect(client)
    connection.request("SUBSCRIBE", {"id": "s", "destination": f"/queue/{queue}", "ack": "client-individual"})
    connection.request("NACK", connection.expect("MESSAGE").headers)
    message = connection.expect("MESSAGE")
    assert (message.body, message.headers["redelivered"]) == (b"again", "true")


@pytest.mark.parametrize("client", LIBRARIES)
def test_pika_receives_only_the_committed_transaction(connect, channel, queue, client):
    connection = connect(client)
    for end in ("ABORT", "COMMIT"):
        connection.command("BEGIN", {"transaction": end})
        connection.command("SEND", {"destination": f"/queue/{queue}", "transaction": end}, end.encode())
        connection.command(end, {"transaction": end})
    assert get(channel, queue)[2] == b"COMMIT"


@pytest.mark.parametrize("client", LIBRARIES)
def test_a_durable_subscription_resumes_on_another_node(connect, channel, name, client):
    subscription = {"id": "s", "destination": f"/topic/{name}", "durable": "true", "auto-delete": "false"}
    first = connect(client, 0)
    first.request("SUBSCRIBE", subscription)
    first.request("UNSUBSCRIBE", {"id": "s"})
    channel.basic_publish("amq.topic", name, b"kept", mandatory=True)
    second = connect(client, 2)
    second.request("SUBSCRIBE", subscription)
    assert second.expect("MESSAGE").body == b"kept"
    second.request("UNSUBSCRIBE", subscription)
    with pytest.raises(pika.exceptions.UnroutableError):
        channel.basic_publish("amq.topic", name, b"unroutable", mandatory=True)


@pytest.mark.parametrize("client", LIBRARIES)
def test_a_wrong_password_is_reported(dial, client):
    error = dial(client, passcode="wrong").expect("ERROR")
    assert (error.headers["message"], error.body) == ("Bad CONNECT", b"Access refused for user 'guest'")


def test_the_relay_broadcasts_through_its_system_connection(connect, channel, queue):
    channel.queue_bind(queue, "amq.topic", queue)
    connection = connect("spring")
    connection.request("SUBSCRIBE", {"id": "s", "destination": f"/topic/{queue}"})
    connection.command("BROADCAST", {"destination": f"/topic/{queue}"}, TEXT)
    assert connection.expect("MESSAGE").body == TEXT
    assert get(channel, queue)[2] == TEXT


def test_heartbeats_keep_idle_connections_open(connect, queue):
    connections = [connect(client, heartbeat=3000) for client in LIBRARIES]
    time.sleep(13.5)  # every party gives up after at most three silent intervals
    for connection in connections:
        connection.request("SEND", {"destination": f"/queue/{queue}"})
