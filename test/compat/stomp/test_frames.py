"""Runs the dialogues in frames.txt on a plain socket. Each line of a dialogue is one step:

  > FRAME       sends a frame. "|" is a line feed, and {name} is a header of the last MESSAGE.
  < FRAME       expects a frame with at least these headers. "*" is a wildcard, and "-name" must be absent.
  connect       logs in with version 1.2.
  disconnect    expects a receipt for DISCONNECT, and no other frame. A dialogue ends with this step by default.
  closed        expects the broker to close the connection. Only ERROR frames may come first.
  stop          ends the dialogue without checking the connection.
  declare JSON, delete, ready N    declare, delete or count the queue "@" through pika.

"@" is a name that is unique to the dialogue.
"""

import contextlib
import fnmatch
import json
import pathlib
import re
import socket
import urllib.parse

import programs
import pytest
import remote

CONTROL_CHARACTERS = str.maketrans({"|": "\n", "␍": "\r", "␀": "\0"})


def read_dialogues():
    _, *dialogues = pathlib.Path(__file__).with_name("frames.txt").read_text(encoding="utf-8").split("\n== ")
    return [pytest.param(steps, id=title) for title, *steps in (text.strip("\n").split("\n") for text in dialogues)]


class Socket:
    """Sends and receives frames without unescaping their headers."""

    def __init__(self, port):
        self.socket = socket.create_connection(("127.0.0.1", port), timeout=remote.PATIENCE)
        self.input = self.socket.makefile("rb")
        self.message = None
        self.open = True

    def close(self):
        self.input.close()
        self.socket.close()
        self.open = False

    def send(self, text):
        head, _, body = re.sub(r"\{(.+?)\}", lambda match: self.message.headers[match[1]], text).partition("||")
        end = "|" if head.endswith("|␍") else "||"
        self.socket.sendall(f"{head}{end}{body}␀".translate(CONTROL_CHARACTERS).encode())

    def receive(self):
        """Returns the next frame, or None if the broker has closed the connection."""
        try:
            while (command := self.input.readline()) == b"\n":
                pass
        except ConnectionResetError:
            return None
        if not command:
            return None
        headers = {}
        while line := self.input.readline().decode().removesuffix("\n"):
            headers.setdefault(*line.split(":"))
        body = self.input.read(int(headers.get("content-length", 0)))
        assert self.input.read(1) == b"\0"
        return remote.Frame(command.decode().removesuffix("\n"), headers, body)

    def expect(self, text):
        head, has_body, body = text.partition("||")
        command, *headers = head.split("|")
        frame = self.receive()
        assert frame and frame.name == command, f"expected {text}, but received {frame}"
        for header in headers:
            if header.startswith("-"):
                assert header[1:] not in frame.headers
            else:
                key, pattern = header.split(":")
                assert key in frame.headers and fnmatch.fnmatchcase(frame.headers[key], pattern), f"{frame} lacks {header}"
        if has_body:
            assert frame.body.decode() == body.translate(CONTROL_CHARACTERS)
        if command == "MESSAGE":
            self.message = frame

    def connect(self):
        self.send("CONNECT|accept-version:1.2|host:/|login:guest|passcode:guest")
        self.expect("CONNECTED")

    def disconnect(self):
        self.send("DISCONNECT|receipt:end")
        self.expect("RECEIPT|receipt-id:end")
        assert self.receive() is None
        self.close()

    def expect_close(self):
        while frame := self.receive():
            assert frame.name == "ERROR"
        self.close()


@pytest.fixture
def client(nodes):
    with contextlib.closing(Socket(nodes.stomp_port(0))) as opened:
        yield opened


@pytest.mark.parametrize("steps", read_dialogues())
def test_dialogue(client, channel, name, steps):
    def await_ready(count):
        programs.until(lambda: channel.queue_declare(name, passive=True).method.message_count == int(count), f"{count} messages are ready")

    actions = {
        ">": client.send,
        "<": client.expect,
        "connect": client.connect,
        "disconnect": client.disconnect,
        "closed": client.expect_close,
        "stop": client.close,
        "declare": lambda arguments: channel.queue_declare(name, durable=True, arguments=json.loads(arguments)),
        "delete": lambda: channel.queue_delete(name),
        "ready": await_ready,
    }
    for step in steps:
        action, *argument = step.replace("@", name).split(" ", 1)
        actions[action](*argument)
    if client.open:
        client.disconnect()


def test_a_frame_above_4_mib_closes_the_connection(client, name):
    client.connect()
    with contextlib.suppress(ConnectionError):
        client.send(f"SEND|destination:/queue/{name}|receipt:r||" + "x" * (5 << 20))
    client.expect_close()


def test_the_http_api_lists_and_closes_a_connection(nodes, client):
    client.connect()
    listed = nodes.connection(client.socket.getsockname()[1])
    assert (listed["protocol"], listed["user"], listed["vhost"]) == ("STOMP 1.2", "guest", "/")
    nodes.api("DELETE", "connections/" + urllib.parse.quote(listed["name"]))
    client.expect("ERROR")
    client.expect_close()


def test_the_http_api_lists_the_listeners(nodes):
    listeners = {(listener["protocol"], listener["port"]) for listener in nodes.api("GET", "overview")["listeners"]}
    assert {("stomp", nodes.stomp_port(0)), ("http/web-stomp", nodes.web_port(0))} <= listeners
