"""pika: eight workers process the messages of each key in order, while workers and nodes are killed."""

import pathlib
import sys
from collections.abc import Callable

import conftest
import nodes as clusters
import pika
import programs

QUEUE = "pika.keys"
KEYS, WORKERS = 1000, 8
MESSAGES_PER_KEY, NODE_KILLS = (100, 9) if conftest.FULL else (5, 2)
WORKER_KILLS_PER_NODE_KILL = 4
BURST = 5  # consecutive messages of one key, which a plain queue would give to different workers


def publish(url: str) -> None:
    with pika.BlockingConnection(pika.URLParameters(url)) as connection:
        channel = connection.channel()
        channel.queue_declare(QUEUE, durable=True, arguments={"x-group-header": "key"})
        channel.tx_select()
        for first in range(0, MESSAGES_PER_KEY, BURST):
            for key in range(KEYS):
                for number in range(first, first + BURST):
                    channel.basic_publish("", QUEUE, str(number), pika.BasicProperties(delivery_mode=2, headers={"key": key}))
            channel.tx_commit()


class Checker:
    """Follows the journal, in which the numbers of each key must rise by one or repeat."""

    def __init__(self, path: pathlib.Path) -> None:
        self._path = path
        self._offset = 0
        self._latest = [-1] * KEYS
        self._killed_port = ""
        path.touch()

    def note_killed(self, port: int) -> None:
        """Records which node is down, or 0. Its workers may finish a message that another worker has repeated."""
        with self._path.open("ab", buffering=0) as journal:
            journal.write(f"killed {port}\n".encode())

    def processed(self) -> int:
        """Checks the new lines, and returns the number of distinct messages so far."""
        with self._path.open("rb") as journal:
            journal.seek(self._offset)
            text = journal.read()
        text = text[: text.rfind(b"\n") + 1]
        self._offset += len(text)
        for line in text.decode().splitlines():
            word, port, *message = line.split()
            if word == "killed":
                self._killed_port = port
                continue
            key, number = map(int, message)
            latest = self._latest[key]
            assert number in (latest, latest + 1) or (number < latest and port == self._killed_port), f"key {key}: {number} follows {latest}"
            self._latest[key] = max(latest, number)
        return sum(self._latest) + KEYS

    def await_processed(self, count: int) -> None:
        programs.until(lambda: self.processed() >= count, f"{count} messages are processed")


def test_keys_stay_in_order_under_kills(
    nodes: clusters.Nodes, run: Callable[..., programs.Program], here: pathlib.Path, tmp_path: pathlib.Path
) -> None:
    def start_worker(i: int) -> programs.Program:
        first = i % clusters.COUNT
        return run(sys.executable, here / "keyed_worker.py", QUEUE, journal, *nodes.urls[first:], *nodes.urls[:first])

    journal, total = tmp_path / "journal", KEYS * MESSAGES_PER_KEY
    checker = Checker(journal)
    publish(nodes.urls[0])
    workers = [start_worker(i) for i in range(WORKERS)]
    kills, down = NODE_KILLS * WORKER_KILLS_PER_NODE_KILL, 0
    for kill in range(kills):
        checker.await_processed(total * (kill + 1) // (kills + 2))
        workers[kill % WORKERS].kill()
        workers[kill % WORKERS] = start_worker(kill)
        node_kill, step = divmod(kill, WORKER_KILLS_PER_NODE_KILL)
        if step == 0:  # alternately the leader and a follower
            down = (nodes.leader(QUEUE) + node_kill % 2) % clusters.COUNT
            checker.note_killed(nodes.port(down))
            nodes.kill(down)
        elif step == 2:
            nodes.start(down)
            checker.note_killed(0)
    checker.await_processed(total)
    nodes.drop(QUEUE)
