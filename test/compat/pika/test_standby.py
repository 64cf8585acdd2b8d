"""Clients that know both sites continue on a promoted standby, and lose only what is within the reported lag."""

import contextlib
import itertools
import json
import math
import pathlib
import subprocess
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import pika
import pytest

import cluster as clusters

PATIENCE = 90  # seconds
PUBLISHERS = 3
MESSAGES = 300  # that the clients move on each site, at least


class Site(clusters.Up):
    """A cluster that an operator controls through its first node."""

    def ctl(self, *args: str) -> str:
        command = [self._binary, "ctl", "--data-dir", f"{self._folder}/node1", *args]
        return subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True, timeout=PATIENCE).stdout

    def standby(self, *args: str) -> Any:
        return json.loads(self.ctl("standby", *args, "--formatter", "json"))

    def destroy(self) -> None:
        """Kills all nodes, and `warren up` itself."""
        if self._process.poll() is None:
            for node in range(clusters.NODES):
                self.kill(node)
            self._process.kill()
            self._process.wait()


@pytest.fixture
def sites(tmp_path: pathlib.Path) -> Iterator[tuple[Site, Site]]:
    binary = clusters.program(tmp_path)
    with contextlib.ExitStack() as stack:
        primary = Site(binary, str(tmp_path / "primary"))
        stack.callback(primary.destroy)
        standby = Site(binary, str(tmp_path / "standby"))
        stack.callback(standby.destroy)
        primary.ctl("add_user", "feed", "secret")
        primary.ctl("set_user_tags", "feed", "standby")
        standby.standby("follow", f"http://feed:secret@127.0.0.1:{primary.base + 10000}")
        yield primary, standby
        print(standby.logs())


class Application:
    """Publishers send each number to two queues. A worker consumes "jobs", and "archive" keeps its backlog."""

    def __init__(self, urls: list[str]) -> None:
        self.addresses = [pika.URLParameters(url) for url in urls]
        self.stopped = threading.Event()
        self.numbers = itertools.count()
        self.confirmed: dict[int, float] = {}  # when the confirm had arrived
        self.acknowledged: dict[int, float] = {}  # when the first acknowledgement had been committed
        self.deliveries: list[tuple[int, bool]] = []  # with the redelivered flag

    def run(self, client: Callable[[Any], None]) -> None:
        while not self.stopped.wait(0.1):
            with contextlib.suppress(pika.exceptions.AMQPError), pika.BlockingConnection(self.addresses) as connection:
                client(connection.channel())

    def publish(self, channel: Any) -> None:
        channel.confirm_delivery()
        while not self.stopped.is_set():
            number = next(self.numbers)
            channel.basic_publish("amq.fanout", "", str(number), pika.BasicProperties(delivery_mode=2), mandatory=True)
            self.confirmed[number] = time.time()

    def work(self, channel: Any) -> None:
        channel.basic_qos(prefetch_count=20)
        channel.tx_select()
        for method, _, body in channel.consume("jobs", inactivity_timeout=0.1):
            if self.stopped.is_set():
                return
            if method:
                self.deliveries.append((int(body), method.redelivered))
                channel.basic_ack(method.delivery_tag)
                channel.tx_commit()
                self.acknowledged.setdefault(int(body), time.time())

    def await_traffic(self) -> None:
        confirms, acks = len(self.confirmed) + MESSAGES, len(self.acknowledged) + MESSAGES
        wait_until(lambda: len(self.confirmed) >= confirms and len(self.acknowledged) >= acks)


def wait_until(condition: Callable[[], bool]) -> None:
    deadline = time.monotonic() + PATIENCE
    while not condition():
        assert time.monotonic() < deadline
        time.sleep(0.1)


def drain(connection: Any, queue: str) -> list[tuple[int, bool]]:
    with connection.channel() as channel:
        channel.basic_publish("", queue, "end")
        messages = itertools.takewhile(lambda m: m[2] != b"end", channel.consume(queue, inactivity_timeout=PATIENCE))
        return [(int(body), method.redelivered) for method, _, body in messages]


def test_clients_continue_after_the_loss_of_the_primary(sites: tuple[Site, Site]) -> None:
    primary, standby = sites
    app = Application(standby.urls + primary.urls)  # the standby comes first, so it must turn the clients away
    with pika.BlockingConnection(app.addresses) as connection:
        channel = connection.channel()
        for queue in ("jobs", "archive"):
            channel.queue_declare(queue, durable=True)
            channel.queue_bind(queue, "amq.fanout")

    with ThreadPoolExecutor(PUBLISHERS + 1) as pool:
        clients = [pool.submit(app.run, client) for client in [app.work] + PUBLISHERS * [app.publish]]
        try:
            app.await_traffic()
            loaded_at = time.time()
            wait_until(lambda: standby.standby("status")["replication_point_ms"] / 1000 > loaded_at)
            primary.destroy()
            lost_at = time.time()
            shown = standby.standby("promote")
            promoted_at, first_new = time.time(), next(app.numbers)
            app.await_traffic()
        finally:
            app.stopped.set()
    for client in clients:
        client.result()

    with pika.BlockingConnection(app.addresses) as connection:
        archived, deliveries = drain(connection, "archive"), app.deliveries + drain(connection, "jobs")
    point = shown["replication_point_ms"] / 1000
    assert loaded_at < point < lost_at
    assert lost_at - 0.1 <= point + shown["lag_seconds"] <= promoted_at + 0.1

    safe = {number for number, at in app.confirmed.items() if at < point or number > first_new}
    assert safe - dict(archived).keys() == set(), "lost from the backlog"
    assert safe - dict(deliveries).keys() == set(), "never delivered"
    assert len(dict(archived)) == len(archived), "stored twice"
    seen = set()
    for number, redelivered in deliveries:
        if number in seen:
            assert redelivered, f"{number} returned without the flag"
            assert app.acknowledged.get(number, math.inf) >= point, f"{number} was acknowledged before the replication point"
        seen.add(number)
    lost = app.confirmed.keys() - dict(archived).keys()
    print(f"{len(lost)} of {len(app.confirmed)} messages were lost, within the primary's last {lost_at - point:.2f} s")
