"""Qpid JMS, Qpid Proton and rhea exchange messages with pika through different nodes."""

import nodes as clusters
import pika
import programs
import pytest

LIBRARIES = ["jms", "proton", "rhea"]
PROPERTIES = pika.BasicProperties(delivery_mode=2, correlation_id="invoice", headers={"colour": "blue"})
WINDOW = 50  # messages that each library has in flight
COUNT = 300  # messages of each library before the kill, and again after it


def drain(channel, queue):
    """Removes and returns the bodies in a queue, up to a marker that it appends."""
    channel.basic_publish("", queue, b"end", PROPERTIES)
    bodies = []
    for method, _, body in channel.consume(queue, auto_ack=True, inactivity_timeout=60):
        assert method, f"the marker did not arrive after {bodies}"
        if body == b"end":
            channel.cancel()
            return bodies
        bodies.append(body.decode())


@pytest.mark.parametrize("library", LIBRARIES)
def test_pika_receives_what_was_sent_to_an_exchange(connect, channel, new_queue, library):
    queue = new_queue()
    channel.queue_bind(queue, "amq.direct", queue)
    connect(library, 0).send(f"/exchanges/amq.direct/{queue}", "hello")
    method, properties, body = channel.basic_get(queue, auto_ack=True)
    assert (method.exchange, method.routing_key, body) == ("amq.direct", queue, b"hello")
    assert (properties.delivery_mode, properties.correlation_id, properties.headers["colour"]) == (2, "order", "red")


@pytest.mark.parametrize("library", LIBRARIES)
def test_a_library_receives_what_pika_published(connect, channel, new_queue, library):
    queue = new_queue()
    connection = connect(library, 2)
    connection.request("subscribe", f"/queues/{queue}")
    for number in range(WINDOW):
        channel.basic_publish("", queue, str(number).encode(), PROPERTIES)
    assert [connection.expect("message") for _ in range(WINDOW)] == [[str(number), "invoice", "blue"] for number in range(WINDOW)]


def test_rabbitmqs_python_client_declares_and_publishes(nodes, channel):
    client = pytest.importorskip("rabbitmq_amqp_python_client")
    environment = client.Environment(uri=nodes.urls[0])
    connection = environment.connection()
    connection.dial()
    connection.management().declare_queue(client.QuorumQueueSpecification(name="declared"))
    delivery = connection.publisher("/queues/declared").publish(client.Message(body=b"hello"))
    assert delivery.remote_state == client.OutcomeState.ACCEPTED
    environment.close()
    assert drain(channel, "declared") == ["hello"]


def test_rabbitmqs_python_client_raises_when_its_vhost_is_refused(nodes):
    client = pytest.importorskip("rabbitmq_amqp_python_client")
    connection = client.Environment(uri=f"amqp://guest:guest@127.0.0.1:{nodes.port(0)}/absent").connection()
    with pytest.raises(client.qpid.proton.ConnectionException):
        connection.dial()


@pytest.mark.parametrize("kind", ["classic", "quorum"])
def test_jms_sees_redeliveries_and_applies_its_limit(connect, channel, kind):
    queue = channel.queue_declare(f"attempts-{kind}", durable=True, arguments={"x-queue-type": kind}).method.queue
    for body in b"poison", b"next":
        channel.basic_publish("", queue, body, PROPERTIES)
    for expected in ["poison", "1", "false"], ["poison", "2", "true"], ["next", "1", "false"]:
        session = connect("jms", 0, "transacted", "jms.redeliveryPolicy.maxRedeliveries=1&jms.prefetchPolicy.all=0")
        session.request("subscribe", f"/queues/{queue}")
        session.command("receive", f"/queues/{queue}")
        assert [session.expect("message")[0], *session.expect("attempt")] == expected
        session.request("close")


def test_a_transacted_session_sends_only_what_it_commits(connect, channel, new_queue):
    queue = new_queue()
    session = connect("jms", 0, "transacted")
    session.send(f"/queues/{queue}", "discarded")
    session.request("rollback")
    session.send(f"/queues/{queue}", "first")
    session.send(f"/queues/{queue}", "second")
    assert drain(channel, queue) == []
    session.request("commit")
    assert drain(channel, queue) == ["first", "second"]


def test_a_transacted_session_removes_only_what_it_commits(connect, channel, new_queue):
    source, results = new_queue(), new_queue()
    channel.basic_publish("", source, b"job", PROPERTIES)
    session = connect("jms", 2, "transacted")
    session.request("subscribe", f"/queues/{source}")
    for end in "rollback", "commit":
        session.command("receive", f"/queues/{source}")
        assert session.expect("message")[0] == "job"
        session.send(f"/queues/{results}", end)
        session.request(end)
    session.request("close")  # this would return a message that the commit has not removed
    assert (drain(channel, source), drain(channel, results)) == ([], ["commit"])


def test_a_killed_leader_detaches_no_link_and_loses_no_accepted_message(nodes, connect, new_queue):
    queue = new_queue()
    leader = nodes.leader(queue)
    homes = [node for node in range(clusters.COUNT) if node != leader]
    connections = {library: connect(library, homes[i % 2]) for i, library in enumerate(LIBRARIES)}
    for connection in connections.values():
        connection.request("subscribe", f"/queues/{queue}")

    # Each message replaces an accepted one, so the window is full when the leader dies.
    missing = set()
    for number in range(2 * COUNT + WINDOW):
        if number == COUNT:
            nodes.kill(leader)
        for library, connection in connections.items():
            if number < 2 * COUNT:
                connection.command("send", f"/queues/{queue}", f"{library}-{number}")
            if number >= WINDOW:
                missing.update(connection.expect("accepted"))
    assert len(missing) == 2 * COUNT * len(LIBRARIES)

    served = set()

    def all_arrived():
        for library, connection in connections.items():
            for body, *_ in connection.messages():
                missing.discard(body)
                if int(body.rpartition("-")[2]) >= COUNT:
                    served.add(library)
        return not missing

    programs.until(all_arrived, "every accepted message is delivered")
    assert served == set(LIBRARIES)
