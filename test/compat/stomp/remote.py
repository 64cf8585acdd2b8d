"""Remote control of the programs in drivers/, so that one test runs with every client library.

A program reads commands and writes events, one per line: "CONNECTION NAME HEADERS BODY". HEADERS is a URL query and
BODY is base64. A command calls the library's function for the STOMP frame of that name. An event reports a frame that
the library has received. These differ from STOMP:

  CONNECT   has the header "urls". If it lists several, the program reconnects to the next when the connection is lost.
  ACK, NACK have the headers of the MESSAGE.
  CLOSE     releases the connection at the end of a test.
  CLOSED    reports that the connection was lost.
"""

import base64
import collections
import dataclasses
import http.server
import pathlib
import queue
import threading
import urllib.parse
import uuid

import programs

DRIVERS = pathlib.Path(__file__).parent / "drivers"
PATIENCE = 60  # seconds to wait for one event


@dataclasses.dataclass
class Frame:
    name: str
    headers: dict[str, str]
    body: bytes = b""


class Process:
    """A program that uses its standard input and output."""

    def __init__(self, *command: object) -> None:
        self._program = programs.Program(command)

    def write(self, line: str) -> None:
        self._program.tell(line)

    def read(self, connection: str) -> str:
        line = self._program.await_line(connection + " ", PATIENCE)
        del self._program.lines[:-50]  # a failure shows only recent output
        return line

    def stop(self) -> None:
        self._program.kill()


class Browser:
    """A page in Chromium. It fetches its commands from /commands and posts its events to /events."""

    def __init__(self, chromium: str, profile: pathlib.Path, port: int) -> None:
        self._commands: queue.Queue[str] = queue.Queue()
        self._events: queue.Queue[str] = queue.Queue()
        self._server = http.server.ThreadingHTTPServer(("127.0.0.1", port), lambda *request: _Page(self._commands, self._events, *request))
        threading.Thread(target=self._server.serve_forever, daemon=True).start()
        self._program = programs.Program([chromium, *programs.CHROMIUM_FLAGS, f"--user-data-dir={profile}", f"http://127.0.0.1:{port}/"])

    def write(self, line: str) -> None:
        self._commands.put(line)

    def read(self, connection: str) -> str:
        try:
            while not (line := self._events.get(timeout=PATIENCE)).startswith(connection + " "):
                pass
        except queue.Empty:
            raise TimeoutError(f"the page reported no event in {PATIENCE} s:\n{self._program.text()}") from None
        return line

    def stop(self) -> None:
        self._program.kill()
        self._server.shutdown()
        self._server.server_close()


class _Page(http.server.SimpleHTTPRequestHandler):
    def __init__(self, commands: queue.Queue, events: queue.Queue, *request: object) -> None:
        self._commands, self._events = commands, events
        super().__init__(*request, directory=DRIVERS / "browser")

    def do_POST(self) -> None:
        lines = []
        if self.path == "/events":
            for line in self.rfile.read(int(self.headers["Content-Length"])).decode().split("\n"):
                self._events.put(line)
        else:
            while not lines or not self._commands.empty():
                lines.append(self._commands.get())
        self.send_response(200)
        self.end_headers()
        self.wfile.write("\n".join(lines).encode())

    def log_message(self, *_: object) -> None:
        pass


class Connection:
    """One STOMP connection of a program. A program serves one at a time, and events of earlier ones are dropped."""

    def __init__(self, program: Process | Browser) -> None:
        self._program = program
        self._id = uuid.uuid4().hex
        self._messages: collections.deque[Frame] = collections.deque()

    def command(self, name: str, headers: dict[str, str] | None = None, body: bytes = b"") -> None:
        self._program.write(f"{self._id} {name} {urllib.parse.urlencode(headers or {})} {base64.b64encode(body).decode()}")

    def event(self) -> Frame:
        _, name, headers, body = self._program.read(self._id).split(" ")
        return Frame(name, dict(urllib.parse.parse_qsl(headers, keep_blank_values=True)), base64.b64decode(body))

    def expect(self, name: str) -> Frame:
        """Returns the next event with this name. Messages may come first, and other events fail the test."""
        if name == "MESSAGE" and self._messages:
            return self._messages.popleft()
        while (frame := self.event()).name != name:
            assert frame.name == "MESSAGE", f"expected {name}, but received {frame}"
            self._messages.append(frame)
        return frame

    def await_reconnect(self) -> None:
        """Waits for CONNECTED. An attempt can reach the dying node first, and report CLOSED again."""
        while (frame := self.event()).name != "CONNECTED":
            assert frame.name == "CLOSED", f"expected a reconnect, but received {frame}"

    def request(self, name: str, headers: dict[str, str] | None = None, body: bytes = b"") -> None:
        """Sends a command and waits for its receipt."""
        receipt = uuid.uuid4().hex
        self.command(name, {**(headers or {}), "receipt": receipt}, body)
        assert self.expect("RECEIPT").headers["receipt-id"] == receipt
