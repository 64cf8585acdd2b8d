"""Persistent sessions and wills survive kill -9 of each node in turn."""

import collections
import itertools
import threading

import nodes as clusters
import programs
import pytest

WINDOW = 5  # messages of a publisher that await their acknowledgements
COUNT = 30  # acknowledgements before each kill, and again after it


class Flow:
    """A publisher and a subscriber with persistent sessions. The publisher keeps its window full until finish."""

    def __init__(self, connect, topic, qos, version, first_node):
        def open_session(role, first):
            return connect(*[(first + i) % clusters.COUNT for i in range(clusters.COUNT)], version=version, client_id=topic + role)

        self.topic, self.qos = topic, qos
        self.subscriber = open_session("-sub", first_node).subscribe(topic, qos)
        self.publisher = open_session("-pub", first_node + qos - 1)
        self.sent = self.acknowledged = 0
        self.refusals = []
        self._window, self._stopping = threading.Semaphore(WINDOW), threading.Event()
        self.publisher.client.on_publish = self._on_publish
        self._thread = threading.Thread(target=self._publish, daemon=True)
        self._thread.start()

    def _publish(self):
        while self._window.acquire() and not self._stopping.wait(0.002):
            self.publisher.client.publish(self.topic, str(self.sent), self.qos)
            self.sent += 1

    def _on_publish(self, _client, _data, _id, reason, _properties):
        if reason.is_failure and reason != "Packet identifier not found":  # the answer to a repeated PUBREL
            self.refusals.append(reason)
        self.acknowledged += 1
        self._window.release()

    def await_progress(self):
        acknowledged, received = self.acknowledged, self.subscriber.messages.qsize()
        programs.until(lambda: self.acknowledged >= acknowledged + COUNT, f"{self.topic} is acknowledged")
        programs.until(lambda: self.subscriber.messages.qsize() >= received + COUNT, f"{self.topic} is delivered")

    def finish(self):
        """Returns how often each number has arrived."""
        self._stopping.set()
        self._thread.join(programs.PATIENCE)
        programs.until(lambda: self.acknowledged >= self.sent, f"all of {self.topic} is acknowledged")
        self.publisher.publish(self.topic, "end", self.qos)
        payloads = (self.subscriber.receive().payload for _ in itertools.count())
        return collections.Counter(map(int, itertools.takewhile(lambda payload: payload != b"end", payloads)))


def test_sessions_lose_no_message_and_get_qos_2_once(nodes, connect, name):
    flows = [Flow(connect, f"{name}{qos}{version}", qos, version, version % clusters.COUNT) for qos in (1, 2) for version in (4, 5)]
    for node in range(clusters.COUNT):
        for change in nodes.kill, nodes.start:
            for flow in flows:
                flow.await_progress()
            change(node)
    for flow in flows:
        arrivals = flow.finish()
        assert flow.refusals == []
        assert sorted(arrivals) == list(range(flow.sent))
        if flow.qos == 2:
            assert [number for number, count in arrivals.items() if count > 1] == []
        for peer in flow.publisher, flow.subscriber:
            assert len(peer.sessions_present) > 1 and all(peer.sessions_present[1:])


@pytest.mark.parametrize("node", range(clusters.COUNT))
def test_the_wills_of_a_killed_node_are_published_once(nodes, connect, name, node):
    survivor, other = (node + 1) % clusters.COUNT, (node + 2) % clusters.COUNT
    watchers = [connect(survivor).subscribe(f"{name}/+"), connect(other, client_id=name).subscribe(f"{name}/+")]
    bystander = connect(survivor, will=(f"{name}/bystander", "offline"))
    topics = [f"{name}/{i}" for i in range(8)]
    for i, topic in enumerate(topics):
        connect(node, version=4 + i % 2, client_id=f"{name}-{i}" if i < 4 else "", will=(topic, "offline"))
    nodes.kill(node)
    for watcher in watchers:
        assert sorted(watcher.receive().topic for _ in topics) == topics
    bystander.publish(f"{name}/end", "")
    assert [watcher.receive().topic for watcher in watchers] == [f"{name}/end"] * 2
    late = connect(other).subscribe(f"{name}/+")
    assert sorted(late.receive().topic for _ in topics) == topics
