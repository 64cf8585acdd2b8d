"""Fixtures: three nodes and one program per client library for the whole run.

WARREN_BINARY     the binary to run; without it, one is built
RABBITMQ_SERVER   the path of rabbitmq-server; with it, the tests run on three RabbitMQ nodes instead
"""

import os
import shutil
import signal
import sys
import uuid

import brokers
import nodes as clusters
import pika
import pytest

import cluster

pytest.register_assert_rewrite("remote")

import remote

# The program, the URL scheme and the STOMP version of each client.
CLIENTS = {
    "stomp.py-1.0": ("stomp_py", "tcp", "1.0"),
    "stomp.py-1.1": ("stomp_py", "tcp", "1.1"),
    "stomp.py": ("stomp_py", "tcp", "1.2"),
    "stomp.js": ("stomp_js", "ws", "1.2"),
    "spring": ("spring", "tcp", "1.2"),
}


def pytest_configure():
    # SIGTERM stops the nodes and programs, as Ctrl-C does.
    signal.signal(signal.SIGTERM, signal.default_int_handler)


@pytest.fixture(scope="session")
def cluster_of_three(request, tmp_path_factory):
    folder = tmp_path_factory.mktemp("cluster")
    server = os.environ.get("RABBITMQ_SERVER")
    started = brokers.RabbitMQ(server, folder) if server else brokers.Warren(cluster.program(folder), folder)
    try:
        started.start()
        started.api("PUT", "vhosts/other", {})
        started.api("PUT", "users/limited", {"password": "a:b", "tags": ""})
        started.api("PUT", "permissions/%2F/limited", {"configure": "^$", "write": "^$", "read": "^$"})
        yield started
    finally:
        if request.session.testsfailed:
            print(started.logs())
        started.stop()


@pytest.fixture
def nodes(cluster_of_three):
    """Three running nodes. A node that the previous test killed is restarted."""
    dead = set(range(clusters.COUNT)) - set(cluster_of_three.running())
    if dead:
        cluster_of_three.start(*dead)
    return cluster_of_three


@pytest.fixture
def name():
    """A name for the test's queue or routing key."""
    return "q" + uuid.uuid4().hex[:12]


@pytest.fixture
def open_channel(nodes):
    """Opens pika channels with publisher confirms, which are closed after the test."""
    connections = []

    def open_on(node):
        connections.append((node, pika.BlockingConnection(pika.URLParameters(nodes.urls[node]))))
        channel = connections[-1][1].channel()
        channel.confirm_delivery()
        return channel

    yield open_on
    for node, connection in connections:
        if node in nodes.running():
            connection.close()


@pytest.fixture
def channel(open_channel):
    """A pika channel to the second node. STOMP clients use the first, unless a test chooses another."""
    return open_channel(1)


@pytest.fixture(scope="session")
def stomp_py():
    program = remote.Process(sys.executable, remote.DRIVERS / "stomp_py.py")
    yield program
    program.stop()


@pytest.fixture(scope="session")
def stomp_js(cluster_of_three, tmp_path_factory):
    chromium = shutil.which("chromium") or pytest.skip("Chromium is not installed; on Debian: apt-get install chromium")
    if not (remote.DRIVERS / "browser" / "node_modules").exists():
        pytest.skip("stomp.js is not installed; install npm and run ./test.sh stomp")
    program = remote.Browser(chromium, tmp_path_factory.mktemp("chromium"), cluster_of_three.page_port())
    yield program
    program.stop()


@pytest.fixture(scope="session")
def spring():
    folder = remote.DRIVERS / "spring"
    if not (folder / "lib").exists():
        pytest.skip("Spring is not installed; install Java and Maven, and run ./test.sh stomp")
    program = remote.Process("java", "-XX:TieredStopAtLevel=1", "-cp", folder / "lib" / "*", folder / "Relay.java")
    yield program
    program.stop()


@pytest.fixture
def dial(request, nodes):
    """Starts to connect a client to the first of the given nodes. The others are for its reconnects."""
    connections = []

    def start(client, *targets, passcode="guest", heartbeat=0):
        fixture, scheme, version = CLIENTS[client]
        urls = [f"ws://127.0.0.1:{nodes.web_port(i)}/ws" if scheme == "ws" else f"tcp://127.0.0.1:{nodes.stomp_port(i)}" for i in targets or [0]]
        headers = {"urls": ",".join(urls), "accept-version": version, "heart-beat": f"{heartbeat},{heartbeat}"}
        connections.append(remote.Connection(request.getfixturevalue(fixture)))
        connections[-1].command("CONNECT", headers | {"login": "guest", "passcode": passcode})
        return connections[-1]

    yield start
    for connection in connections:
        connection.command("CLOSE")


@pytest.fixture
def connect(dial):
    """Like dial, but waits for CONNECTED."""

    def start(client, *targets, **options):
        connection = dial(client, *targets, **options)
        assert connection.expect("CONNECTED").headers["version"] == CLIENTS[client][2]
        return connection

    return start
