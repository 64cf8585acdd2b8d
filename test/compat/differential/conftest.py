"""The two brokers.

RABBITMQ_URL    amqp://USER:PASSWORD@HOST:PORT of a RabbitMQ 4.3; without it, the comparison is skipped
WARREN_URL      a running Warren; without it, three nodes are started
WARREN_BINARY   the binary of those nodes; without it, one is built
"""

import os
import signal

import nodes
import pytest
from lockstep import Brokers

import cluster


def pytest_configure():
    # SIGTERM stops the nodes, as Ctrl-C does.
    signal.signal(signal.SIGTERM, signal.default_int_handler)


@pytest.fixture(scope="session")
def brokers(tmp_path_factory):
    rabbitmq = os.environ.get("RABBITMQ_URL") or pytest.skip("set RABBITMQ_URL to the address of a RabbitMQ 4.3")
    if os.environ.get("WARREN_URL"):
        yield Brokers([rabbitmq], [os.environ["WARREN_URL"]])
        return
    folder = tmp_path_factory.mktemp("cluster")
    warren = nodes.Nodes(cluster.program(folder), folder)
    try:
        warren.start()
        yield Brokers([rabbitmq], warren.urls)
    finally:
        warren.stop()
