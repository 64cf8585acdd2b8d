"""pika: confirmed messages survive the crash of their queue's leader."""

import pika
import programs

QUEUE = "pika.failover"
PERSISTENT = pika.BasicProperties(delivery_mode=2)


def test_confirmed_messages_survive_a_killed_leader(nodes):
    nodes.declare(QUEUE)
    leader = nodes.leader(QUEUE)
    publisher, consumer = (url for i, url in enumerate(nodes.urls) if i != leader)
    bodies = [f"message {i}".encode() for i in range(200)]

    with pika.BlockingConnection(pika.URLParameters(publisher)) as connection:
        channel = connection.channel()
        channel.confirm_delivery()
        for i, body in enumerate(bodies):
            if i == len(bodies) // 2:
                nodes.kill(leader)
            channel.basic_publish("", QUEUE, body, PERSISTENT, mandatory=True)

    received = []
    with pika.BlockingConnection(pika.URLParameters(consumer)) as connection:
        channel = connection.channel()
        for method, _, body in channel.consume(QUEUE, inactivity_timeout=programs.PATIENCE):
            assert method, f"received only {len(received)} of {len(bodies)} messages"
            received.append(body)
            channel.basic_ack(method.delivery_tag)
            if body == bodies[-1]:
                break
    assert received == bodies
