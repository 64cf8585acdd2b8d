"""A pause and a rate limit hold for a consumer on another node, and when the queue's leader is killed."""

import base64
import json
import time
import urllib.request
from collections.abc import Iterator
from typing import Any

import pika
import pytest

import cluster as clusters

RATE = 40
MESSAGES = 120
PATIENCE = 90  # seconds


@pytest.fixture
def own_cluster(tmp_path: Any) -> Iterator[clusters.Up]:
    """A cluster of which a test may kill a node."""
    c = clusters.Up(clusters.program(tmp_path), str(tmp_path / "data"))
    yield c
    c.stop()


def api(c: clusters.Up, node: int, method: str, path: str, body: object = None) -> Any:
    request = urllib.request.Request(
        f"http://127.0.0.1:{c.base + 10000 + node}/api/{path}",
        method=method,
        data=None if body is None else json.dumps(body).encode(),
        headers={"Authorization": "Basic " + base64.b64encode(b"guest:guest").decode(), "Content-Type": "application/json"},
    )
    with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request, timeout=PATIENCE) as response:
        return json.loads(response.read() or "null")


def test_pause_and_rate_survive_a_failover(own_cluster: clusters.Up) -> None:
    c = own_cluster
    api(c, 0, "PUT", "queues/%2F/jobs", {"durable": True})
    api(c, 0, "PUT", "policies/%2F/slow", {"pattern": "^jobs$", "definition": {"max-delivery-rate": RATE}})
    leader = int(api(c, 0, "GET", "queues/%2F/jobs")["leader"].removeprefix("node")) - 1
    home, operator = (node for node in range(clusters.NODES) if node != leader)
    arrivals: list[float] = []
    with pika.BlockingConnection(pika.URLParameters(c.urls[home])) as connection:
        channel = connection.channel()
        channel.confirm_delivery()
        channel.basic_consume("jobs", lambda *_: arrivals.append(time.monotonic()))
        api(c, operator, "PUT", "warren/queues/%2F/jobs/pause")
        for i in range(MESSAGES):
            if i == MESSAGES // 2:
                c.kill(leader)
            channel.basic_publish("", "jobs", str(i))
        assert channel.basic_get("jobs")[0] is None
        counts = channel.queue_declare("jobs", passive=True).method
        connection.process_data_events()
        assert (counts.message_count, counts.consumer_count, arrivals) == (MESSAGES, 1, [])

        resumed = time.monotonic()
        api(c, operator, "DELETE", "warren/queues/%2F/jobs/pause")
        while len(arrivals) < MESSAGES:
            assert time.monotonic() < resumed + PATIENCE
            connection.process_data_events(time_limit=0.5)
    for count, at in enumerate(arrivals, 1):
        assert count <= RATE * (at - resumed + 0.1) + 1
