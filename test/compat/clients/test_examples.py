"""The programs in examples/ survive the crash of their node, and the pages that quote them are current."""

import collections
import os
import shutil
import subprocess
import sys

import pages
import pika
import programs
import pytest

import cluster

EXAMPLES = cluster.ROOT / "examples"
CLIENTS = cluster.ROOT / "test" / "compat" / "clients"
ORDERS = [f"order-{i}" for i in range(200)]
ROLES = ("publisher", "consumer")
ATTEMPTS = 4  # the first one, and x-delivery-limit retries


def in_python(folder):
    return {role: [sys.executable, "-B", "-u", EXAMPLES / "python" / f"{role}.py"] for role in ROLES}


def in_go(folder):
    subprocess.run(["go", "build", "-o", folder, "./publisher", "./consumer"], cwd=EXAMPLES / "go", check=True)
    return {role: [folder / role] for role in ROLES}


def in_node(folder):
    modules = CLIENTS / "node" / "node_modules"
    if not (shutil.which("node") and modules.is_dir()):
        pytest.skip("needs Node.js and amqplib: ./test.sh node")
    shutil.copytree(EXAMPLES / "node", folder, dirs_exist_ok=True, ignore=shutil.ignore_patterns("node_modules"))
    (folder / "node_modules").symlink_to(modules)
    return {role: ["node", folder / f"{role}.js"] for role in ROLES}


def in_java(folder):
    jars = CLIENTS / "java" / "lib"
    if not (shutil.which("javac") and jars.is_dir()):
        pytest.skip("needs a JDK and the Java client: ./test.sh java")
    path = ["-cp", f"{folder}{os.pathsep}{jars / '*'}"]
    subprocess.run(["javac", "-J-XX:TieredStopAtLevel=1", *path, "-d", folder, *(EXAMPLES / "java").glob("*.java")], check=True)
    return {role: ["java", "-XX:TieredStopAtLevel=1", *path, role.title()] for role in ROLES}


LANGUAGES = {"python": in_python, "go": in_go, "node": in_node, "java": in_java}


@pytest.fixture(scope="module", params=LANGUAGES)
def commands(request, tmp_path_factory):
    """Builds the programs of a language, and returns the command of each."""
    return LANGUAGES[request.param](tmp_path_factory.mktemp(request.param))


@pytest.fixture
def start(commands, nodes, run, tmp_path):
    """Starts the publisher or the consumer with the addresses of all nodes."""
    for queue in ("orders", "orders.dead"):
        nodes.drop(queue)
    urls = ",".join(url.removesuffix("/") for url in nodes.urls)  # to the Java client "/" is the vhost ""
    return lambda role: run(*commands[role], env={"AMQP_URLS": urls}, cwd=tmp_path)


def printed(program, word):
    """How often the program has printed each order ID after this word."""
    return collections.Counter(line.split()[1].rstrip(":") for line in program.lines if line.startswith(word + " "))


def dead_letter(url):
    with pika.BlockingConnection(pika.URLParameters(url)) as connection:
        channel = connection.channel()
        return programs.until(lambda: channel.basic_get("orders.dead", auto_ack=True)[1], "a dead letter arrives")


def test_each_order_is_handled_once_despite_a_crash(nodes, start):
    consumer, publisher = start("consumer"), start("publisher")
    consumer.await_line(f"connected to 127.0.0.1:{nodes.port(0)}")
    for order in ORDERS[:-1]:
        publisher.tell(f"{order} 12")
    publisher.await_line(f"connected to 127.0.0.1:{nodes.port(0)}")
    consumer.await_line(f"handled {ORDERS[10]}")

    nodes.kill(0)
    publisher.tell(f"{ORDERS[-1]} 12")  # at least this order is published on a broken connection
    publisher.await_line(f"confirmed {ORDERS[-1]}")
    consumer.await_line(f"handled {ORDERS[-1]}")

    publisher.tell(f"{ORDERS[0]} 12")
    publisher.tell("poison twelve")
    letter = dead_letter(nodes.urls[1])
    programs.until(lambda: printed(consumer, "failed")["poison"] >= ATTEMPTS, "the consumer prints its attempts")
    # An order that was on its way to the consumer during the crash returns only when the cluster gives up on the node.
    programs.until(lambda: len(printed(consumer, "handled")) >= len(ORDERS), "the consumer handles every order")

    assert (letter.message_id, letter.headers["x-death"][0]["reason"]) == ("poison", "delivery_limit")
    assert printed(consumer, "failed") == {"poison": ATTEMPTS}
    assert printed(consumer, "handled") == dict.fromkeys(ORDERS, 1)
    assert ORDERS[0] in printed(consumer, "duplicate")


def test_a_deleted_queue_is_declared_again(nodes, start):
    """The publisher gets its message back as unroutable, and the consumer is cancelled."""
    publisher = start("publisher")
    publisher.tell("first 1")
    publisher.await_line("confirmed first")
    nodes.drop("orders")
    publisher.tell("second 2")
    publisher.await_line("confirmed second")

    consumer = start("consumer")
    consumer.await_line("handled second")
    nodes.drop("orders")
    consumer.await_line("connected to")
    publisher.tell("third 3")
    consumer.await_line("handled third")


def test_a_reader_of_a_stream_continues_at_its_stored_offset(nodes, run):
    def start(node, *events):
        return run(sys.executable, "-B", "-u", EXAMPLES / "python" / "stream.py", *events, env={"AMQP_URLS": nodes.urls[node]})

    first = start(0, "created", "paid")
    first.await_line("1 paid")
    programs.until(lambda: nodes.stored_offsets("events") == {"billing": 2}, "the offset is stored")
    first.kill()

    second = start(1, "shipped")
    second.await_line("2 shipped")
    assert "1 paid" not in second.lines


@pytest.mark.parametrize("page", ["guide.md", "dead-letters.md", "streams.md", "python.md"])
def test_the_python_excerpts_match_their_files(page):
    sections = pages.sections(cluster.ROOT / "docs" / "develop" / page).values()
    excerpts = [text.split("\n", 1) for blocks in sections for _, text in blocks if text.startswith("# examples/")]
    assert excerpts
    for comment, code in excerpts:
        assert code in (cluster.ROOT / comment.removeprefix("# ")).read_text(encoding="utf-8")
