"""Fixtures: three nodes and one program per client library for the whole run.

WARREN_BINARY is the binary to run; without it, one is built.
"""

import importlib.util
import signal
import sys
import uuid

import nodes as clusters
import pika
import programs
import pytest

import cluster

pytest.register_assert_rewrite("remote")

import remote


def pytest_configure():
    # SIGTERM stops the nodes and programs, as Ctrl-C does.
    signal.signal(signal.SIGTERM, signal.default_int_handler)


@pytest.fixture(scope="session")
def cluster_of_three(request, tmp_path_factory):
    folder = tmp_path_factory.mktemp("cluster")
    started = clusters.Nodes(cluster.program(folder), folder)
    try:
        started.start()
        yield started
    finally:
        if request.session.testsfailed:
            print(started.logs())
        started.stop()


@pytest.fixture
def nodes(cluster_of_three):
    """Three running nodes. A node that the previous test killed is restarted."""
    if dead := set(range(clusters.COUNT)) - set(cluster_of_three.running()):
        cluster_of_three.start(*dead)
    return cluster_of_three


@pytest.fixture
def channel(nodes):
    """A pika channel with publisher confirms to the second node."""
    with pika.BlockingConnection(pika.URLParameters(nodes.urls[1])) as connection:
        opened = connection.channel()
        opened.confirm_delivery()
        yield opened


@pytest.fixture
def new_queue(nodes):
    """Declares a queue, and returns its name."""

    def declare():
        name = "q" + uuid.uuid4().hex[:12]
        nodes.declare(name)
        return name

    return declare


def run(installed, *command):
    if not installed:
        pytest.skip("the client library is not installed; ./test.sh amqp10 installs it")
    program = programs.Program(command)
    yield program
    program.kill()


@pytest.fixture(scope="session")
def jms():
    folder = remote.DRIVERS / "jms"
    yield from run((folder / "lib").exists(), "java", "-XX:TieredStopAtLevel=1", "-cp", folder / "lib" / "*", folder / "Client.java")


@pytest.fixture(scope="session")
def proton():
    yield from run(importlib.util.find_spec("proton"), sys.executable, remote.DRIVERS / "qpid_proton.py")


@pytest.fixture(scope="session")
def rhea():
    folder = remote.DRIVERS / "rhea"
    yield from run((folder / "node_modules").exists(), "node", folder / "client.js")


@pytest.fixture
def connect(request, nodes):
    """Connects a library, named like its fixture, to a node."""
    connections = []

    def start(library, node, *options):
        connections.append(remote.Connection(request.getfixturevalue(library)))
        connections[-1].request("connect", nodes.port(node), *options)
        return connections[-1]

    yield start
    for connection in connections:
        connection.request("close")
