"""Runs what a page shows in its terminals, and compares what that prints.

A block of Python is saved under the name in its first line. A block of a console has commands after
`$ `, and below each what it prints. The programs run in a network of their own, where the ports that a
page names are free.
"""

import os
import pathlib
import re
import shlex
import signal
import subprocess
import sys
import threading
import time

PATIENCE = 90  # seconds that a program may take
IS_ROOT = os.geteuid() == 0  # other users need a user namespace to create a network
WITH_SIGINT = ["env", "--default-signal=INT"]  # a background job would ignore Ctrl-C
MARKDOWN = re.compile(r"^## (?P<heading>[^\n]*)$|^```(?P<kind>\w+)\n(?P<text>.*?)^```$", re.MULTILINE | re.DOTALL)

# Turns the loopback interface on (SIOCSIFFLAGS, IFF_UP), says so, and keeps the network until its input ends.
NETWORK = """
import fcntl, socket, struct, sys
fcntl.ioctl(socket.socket(), 0x8914, struct.pack("16sH22x", b"lo", 1))
print("up", flush=True)
sys.stdin.read()
"""


def sections(path):
    """The blocks under each heading of a page, as pairs of their kind and text."""
    found = {}
    blocks = []
    for match in MARKDOWN.finditer(path.read_text(encoding="utf-8")):
        if match["kind"]:
            blocks.append((match["kind"], match["text"]))
        else:
            blocks = found[match["heading"]] = []
    return found


class Program:
    """A command with the lines that a page shows below it. What it prints is read as far as these go."""

    def __init__(self, words, shown, folder, env=None):
        self.shown = shown
        self.printed = []
        self._process = subprocess.Popen(
            words,
            cwd=folder,
            env={**os.environ, "PYTHONUNBUFFERED": "1", **(env or {})},
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
        )
        self._limit = threading.Timer(PATIENCE, self._process.kill)
        self._limit.start()

    def read(self, enough):
        while not enough(self.printed) and (line := self._process.stdout.readline()):
            self.printed.append(line.rstrip("\n"))

    def finish(self):
        """Waits for the output that the page shows, and presses Ctrl-C if the program asks for it."""
        self.read(lambda printed: len(printed) >= len(self.shown))
        if any("Ctrl-C" in line for line in self.printed):
            self._interrupt()
        self.printed += self._process.stdout.read().splitlines()
        self._limit.cancel()
        assert self.printed == self.shown
        assert self._process.wait() == 0

    def _interrupt(self):
        """Sends SIGINT once the program is idle, so that it has acknowledged the last message that it printed."""
        status = pathlib.Path(f"/proc/{self._process.pid}/status")
        while self._process.poll() is None and "(sleeping)" not in status.read_text():
            time.sleep(0.01)
        self._process.send_signal(signal.SIGINT)

    def keep_running(self):
        """Lifts the time limit."""
        self._limit.cancel()

    def stop(self):
        self._limit.cancel()
        with self._process:
            self._process.kill()


class Machine:
    """A folder for programs, a network, and the cluster that a page starts there. OSError says why not."""

    def __init__(self, binary, folder, env):
        self._binary = binary
        self._env = env  # of the Python programs
        self._folder = folder
        self._cluster = None
        self._pids = {}  # by those that the page shows
        network = ["unshare", *([] if IS_ROOT else ["--map-root-user"]), "--net", sys.executable, "-c", NETWORK]
        self._network = subprocess.Popen(network, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
        said = self._network.stdout.readline()
        if said != "up\n":
            raise OSError(said.strip())

    def follow(self, blocks):
        """Does what a section says. Its programs run until all of them have printed what is shown."""
        running = []
        try:
            for kind, text in blocks:
                if kind == "python":
                    name = text.split("\n", 1)[0].removeprefix("# ")
                    (self._folder / name).write_text(text, encoding="utf-8")
                elif kind == "console":
                    running += self._terminal(text)
            for program in running:
                program.finish()
        finally:
            for program in running:
                program.stop()

    def _terminal(self, text):
        """Runs the commands of a terminal in turn, and returns the last one if that is a program."""
        running = []
        for part in re.split(r"^\$ ", text, flags=re.MULTILINE)[1:]:
            for program in running:
                program.finish()
            command, *shown = part.splitlines()
            running = self._run(shlex.split(command), shown)
        return running

    def _run(self, words, shown):
        if words[0] == "python":
            program = Program(self._inside([*WITH_SIGINT, sys.executable, *words[1:]]), shown, self._folder, self._env)
            program.read(lambda printed: printed or not shown)
            return [program]
        if words[0] == "warren":
            return [Program(self._inside([self._binary, *words[1:]]), shown, self._folder)]
        if words[0] == "kill":
            subprocess.run([*words[:2], *(self._pids[pid] for pid in words[2:])], check=True)
        else:
            assert words[:3] == ["go", "run", "./cmd/warren"], words
            self._start(words[3:], " ".join(shown).split())
        return []

    def _start(self, words, shown):
        if self._cluster:
            self._cluster.stop()
        self._cluster = Program(self._inside([self._binary, *words]), [], self._folder)
        self._cluster.read(lambda printed: printed and printed[-1].startswith("The cluster is ready"))
        self._cluster.keep_running()
        printed = " ".join(self._cluster.printed).split()
        if shown:
            self._pids = {page: real for page, real in zip(shown, printed) if page.isdigit() and page != real}
            assert [self._pids.get(word, word) for word in shown] == printed

    def _inside(self, words):
        user = [] if IS_ROOT else ["--user", "--preserve-credentials"]
        return ["nsenter", f"--target={self._network.pid}", *user, "--net", *words]

    def close(self):
        if self._cluster:
            self._cluster.stop()
        self._network.communicate()  # ends its input
