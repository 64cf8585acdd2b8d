"""No receipted message is lost when a node is killed."""

import nodes as clusters
import pika
import pytest

LIBRARIES = ["stomp.py", "stomp.js", "spring"]
WINDOW = 50  # messages that wait for their receipts
COUNT = 300  # receipts before the kill, and again after it


@pytest.fixture
def leader(nodes, channel, name):
    """Declares the test's queue as a quorum queue, and returns the node that leads it."""
    channel.queue_declare(name, durable=True, arguments={"x-queue-type": "quorum"})
    return nodes.leader(name)


class Publisher:
    """Sends numbered messages, and keeps a full window of them in flight."""

    def __init__(self, connection, queue):
        self.connection, self.queue = connection, queue
        self.sent = self.reconnects = 0
        self.pending, self.receipted = set(), set()

    def publish(self, count):
        """Returns when count new messages have their receipts. Later messages are still in flight."""
        first = self.sent
        while sum(number >= first for number in self.receipted) < count:
            while len(self.pending) < WINDOW:
                headers = {"destination": f"/amq/queue/{self.queue}", "persistent": "true", "receipt": str(self.sent)}
                self.connection.command("SEND", headers, str(self.sent).encode())
                self.pending.add(self.sent)
                self.sent += 1
            self.handle_event()

    def handle_event(self):
        event = self.connection.event()
        if event.name == "CLOSED":
            self.connection.await_reconnect()
            self.reconnects += 1
            self.pending.clear()
            return
        assert event.name == "RECEIPT", event
        self.receipted.add(int(event.headers["receipt-id"]))
        self.pending -= self.receipted


def drain(channel, queue):
    """Returns the numbers in the queue, up to a marker that it appends."""
    channel.basic_publish("", queue, b"end", pika.BasicProperties(delivery_mode=2))
    numbers = []
    for method, _, body in channel.consume(queue, auto_ack=True, inactivity_timeout=60):
        assert method, f"the marker did not arrive after {len(numbers)} messages"
        if body == b"end":
            return numbers
        numbers.append(int(body))


@pytest.mark.parametrize("client", LIBRARIES)
def test_the_connection_survives_a_killed_leader_on_another_node(nodes, connect, open_channel, name, leader, client):
    home, other = (node for node in range(clusters.COUNT) if node != leader)
    publisher = Publisher(connect(client, home), name)
    publisher.publish(COUNT)
    nodes.kill(leader)
    publisher.publish(COUNT)
    while publisher.pending:
        publisher.handle_event()
    assert publisher.reconnects == 0
    assert drain(open_channel(other), name) == list(range(publisher.sent))


@pytest.mark.parametrize("client", LIBRARIES)
def test_receipted_messages_survive_the_node_of_both_client_and_leader(nodes, connect, open_channel, name, leader, client):
    survivors = [node for node in range(clusters.COUNT) if node != leader]
    publisher = Publisher(connect(client, leader, *survivors), name)
    publisher.publish(COUNT)
    nodes.kill(leader)
    publisher.publish(COUNT)
    assert publisher.reconnects == 1
    assert publisher.receipted - set(drain(open_channel(survivors[-1]), name)) == set()


@pytest.mark.parametrize("client", ["stomp.py", "stomp.js"])
def test_a_subscriber_receives_unacknowledged_messages_again_after_its_node_is_killed(nodes, connect, channel, name, leader, client):
    bodies = {str(number).encode() for number in range(WINDOW)}
    for body in bodies:
        channel.basic_publish("", name, body, pika.BasicProperties(delivery_mode=2))
    subscription = {"id": "s", "destination": f"/amq/queue/{name}", "ack": "client-individual", "prefetch-count": str(WINDOW)}
    connection = connect(client, leader, *(node for node in range(clusters.COUNT) if node != leader))
    connection.request("SUBSCRIBE", subscription)
    assert {connection.expect("MESSAGE").body for _ in bodies} == bodies
    nodes.kill(leader)
    connection.expect("CLOSED")
    connection.await_reconnect()
    connection.request("SUBSCRIBE", subscription)
    messages = [connection.expect("MESSAGE") for _ in bodies]
    assert {(message.body, message.headers["redelivered"]) for message in messages} == {(body, "true") for body in bodies}
