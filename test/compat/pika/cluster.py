"""A cluster to test against: three nodes of `warren up`, or any that are there.

WARREN_URLS      addresses of three nodes of a running cluster, with commas
                 between; without it, `warren up` runs one
WARREN_RESTART   command that restarts that cluster and returns when it is ready
WARREN_BINARY    the binary to run; without it, one is built
"""

import contextlib
import os
import pathlib
import queue
import shlex
import signal
import socket
import subprocess
import sys
import threading
import time

ROOT = pathlib.Path(__file__).resolve().parents[3]
NODES = 3
PATIENCE = 180  # seconds until a cluster must be ready, or stopped
LOG_TAIL = 8000  # bytes of each node's log that a failure shows
PORT_LOCKS = contextlib.ExitStack()  # held until the process ends


class External:
    """A cluster that somebody else runs."""

    def __init__(self, urls, restart):
        self.urls = urls
        self._restart = restart
        self.can_restart = bool(restart)

    def restart(self):
        subprocess.run(shlex.split(self._restart), check=True, timeout=PATIENCE)

    def stop(self):
        pass

    def logs(self):
        return ""


class Up:
    """A cluster that `warren up` runs."""

    can_restart = True

    def __init__(self, binary, folder, *options):
        self._binary = binary
        self._options = options
        self._folder = folder
        self.base = free_base_port()
        self.urls = [f"amqp://guest:guest@127.0.0.1:{self.base + i}/" for i in range(NODES)]
        self._start()

    def _start(self):
        self._process = subprocess.Popen(
            [self._binary, "up", "--nodes", str(NODES), "--data-dir", self._folder, "--base-port", str(self.base), *self._options],
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            start_new_session=True,
        )
        self._lines = queue.Queue()
        threading.Thread(target=self._read, args=(self._process.stdout, self._lines), daemon=True).start()
        rows = [line.split() for line in self._await_line("The cluster is ready") if " amqp://" in line]
        self._pids = [int(row[3]) for row in rows]

    @staticmethod
    def _read(stdout, lines):
        for line in stdout:
            lines.put(line)
        lines.put(None)

    def _await_line(self, words):
        seen = []
        deadline = time.monotonic() + PATIENCE
        while True:
            try:
                line = self._lines.get(timeout=max(0, deadline - time.monotonic()))
            except queue.Empty:
                self._process.kill()
                raise TimeoutError(f"warren up did not print {words!r} in {PATIENCE} s:\n{''.join(seen)}\n{self.logs()}")
            if line is None:
                raise RuntimeError(f"warren up ended:\n{''.join(seen)}\n{self.logs()}")
            seen.append(line)
            if words in line:
                return seen

    def stop(self):
        self._process.send_signal(signal.SIGTERM)
        try:
            code = self._process.wait(PATIENCE)
        except subprocess.TimeoutExpired:
            self._process.kill()
            raise
        if code != 0:
            raise RuntimeError(f"warren up ended with {code}\n{self.logs()}")

    def kill(self, node: int) -> None:
        os.kill(self._pids[node], signal.SIGKILL)

    def restart(self):
        self.stop()
        self._start()

    def logs(self):
        parts = []
        for path in sorted(pathlib.Path(self._folder).glob("node*/warren.log")):
            parts.append(f"--- {path}\n{path.read_bytes()[-LOG_TAIL:].decode(errors='replace')}")
        return "\n".join(parts)


def free_base_port():
    """A base port that is free with all that `up` may need, below those of outgoing connections.

    No other test gets these ports until this process ends.
    """
    bases = list(range(10003, 12000, 2 * NODES))
    first = os.getpid() % len(bases)
    for base in bases[first:] + bases[:first]:
        ports = [base + offset + i for offset in (0, 10000, 10020, 20000) for i in range(-NODES, NODES)]
        with contextlib.ExitStack() as locks:
            if all(lock(port, locks) and free(port) and free(port, socket.SOCK_DGRAM) for port in ports):
                PORT_LOCKS.enter_context(locks.pop_all())
                return base
    raise RuntimeError("no free ports")


def lock(port, locks):
    """Keeps other tests from choosing a port, with the same abstract socket as test/harness. Only Linux has those."""
    if sys.platform != "linux":
        return True
    try:
        locks.enter_context(socket.socket(socket.AF_UNIX)).bind(f"\0warren-test-port-{port}")
    except OSError:
        return False
    return True


def free(port, kind=socket.SOCK_STREAM):
    with socket.socket(type=kind) as s:
        s.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        try:
            s.bind(("127.0.0.1", port))
        except OSError:
            return False
    return True


def program(folder):
    binary = os.environ.get("WARREN_BINARY")
    if not binary:
        binary = str(folder / "warren")
        subprocess.run(["go", "build", "-o", binary, "./cmd/warren"], cwd=ROOT, check=True)
    return os.path.abspath(binary)


def start(folder):
    urls = os.environ.get("WARREN_URLS")
    if urls:
        return External(urls.split(","), os.environ.get("WARREN_RESTART"))
    return Up(program(folder), str(folder / "data"))
