"""Fixtures: three nodes for the whole run, and the client libraries.

WARREN_BINARY is the binary to run; without it, one is built.

Each program in drivers/ takes a URL, a protocol level, a topic prefix and a certificate file, and logs in as guest:

  - It has the retained will "offline" on PREFIX/status.
  - It subscribes to PREFIX/in/# at QoS 2, and then publishes the retained message "online" on PREFIX/status.
  - It publishes each message again, below PREFIX/out/, with the same QoS and properties.
"""

import functools
import http.server
import pathlib
import shutil
import signal
import sys
import threading
import urllib.parse
import uuid

import brokers
import nodes as clusters
import pika
import programs
import pytest

import cluster

pytest.register_assert_rewrite("peer")

import peer

DRIVERS = pathlib.Path(__file__).parent / "drivers"


def pytest_configure():
    # SIGTERM stops the nodes and programs, as Ctrl-C does.
    signal.signal(signal.SIGTERM, signal.default_int_handler)


@pytest.fixture(scope="session")
def cluster_of_three(request, tmp_path_factory):
    folder = tmp_path_factory.mktemp("cluster")
    started = brokers.Warren(cluster.program(folder), folder)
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
def name():
    """The first level of the test's topics."""
    return "t" + uuid.uuid4().hex[:12]


@pytest.fixture
def channel(nodes):
    """A pika channel with publisher confirms to the first node."""
    with pika.BlockingConnection(pika.URLParameters(nodes.urls[0])) as connection:
        opened = connection.channel()
        opened.confirm_delivery()
        yield opened


@pytest.fixture
def connect(nodes):
    """Connects Paho to the first of the given nodes. The others are for its reconnects."""
    peers = []

    def start(*targets, **options):
        peers.append(peer.Peer([nodes.mqtt_port(node) for node in targets], **options))
        return peers[-1]

    yield start
    for started in peers:
        started.client.disconnect()
    for started in peers:
        started.close()


@pytest.fixture
def run():
    """Starts programs, which are killed after the test."""
    started = []

    def start(*command):
        started.append(programs.Program(command))
        return started[-1]

    yield start
    for program in started:
        program.kill()
        print(program.text())


@pytest.fixture
def paho_python(run):
    return functools.partial(run, sys.executable, DRIVERS / "paho_python.py")


@pytest.fixture
def paho_go(run):
    binary = DRIVERS / "go" / "echo"
    if not binary.exists():
        pytest.skip("the Go driver is not built; run ./test.sh mqtt")
    return functools.partial(run, binary)


@pytest.fixture
def mqtt_js(run, nodes, tmp_path):
    chromium = shutil.which("chromium") or pytest.skip("Chromium is not installed; on Debian: apt-get install chromium")
    if not (DRIVERS / "browser" / "node_modules").exists():
        pytest.skip("MQTT.js is not installed; install npm and run ./test.sh mqtt")

    def start(url, version, prefix, _certificate):
        query = urllib.parse.urlencode({"url": url, "version": version, "prefix": prefix})
        return run(chromium, *programs.CHROMIUM_FLAGS, "--ignore-certificate-errors", f"--user-data-dir={tmp_path}", f"http://127.0.0.1:{nodes.page_port()}/?{query}")

    files = functools.partial(http.server.SimpleHTTPRequestHandler, directory=DRIVERS / "browser")
    with http.server.ThreadingHTTPServer(("127.0.0.1", nodes.page_port()), files) as server:
        threading.Thread(target=server.serve_forever, args=(programs.POLL,), daemon=True).start()
        yield start
        server.shutdown()


@pytest.fixture
def mqtt_js_burst(run):
    if not (DRIVERS / "browser" / "node_modules").exists():
        pytest.skip("MQTT.js is not installed; install npm and run ./test.sh mqtt")
    return functools.partial(run, "node", DRIVERS / "browser" / "burst.js")
