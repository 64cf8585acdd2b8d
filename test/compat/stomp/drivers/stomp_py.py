"""Drives stomp.py with the commands that remote.py describes."""

import base64
import contextlib
import sys
import threading
import urllib.parse

import stomp

CLASSES = {"1.0": stomp.Connection10, "1.1": stomp.Connection11, "1.2": stomp.Connection12}
OUTPUT = threading.Lock()


class Attempt(stomp.ConnectionListener):
    """One TCP connection of a client. It shares no state with the next, which may begin before this one's thread ends."""

    def __init__(self, client: Client) -> None:
        self.client = client
        self.lost = threading.Event()

    def on_message(self, frame: stomp.utils.Frame) -> None:
        self.client.report(frame.cmd, frame.headers, frame.body)

    on_receipt = on_error = on_message

    def on_connected(self, frame: stomp.utils.Frame) -> None:
        self.client.connected = True
        self.on_message(frame)

    def on_disconnected(self) -> None:
        self.lost.set()


class Client:
    def __init__(self, name: str, headers: dict[str, str]) -> None:
        self.name = name
        self.state = threading.Lock()  # keeps a command from overtaking the CONNECT of a reconnect
        self.connected = False
        self.version = headers["accept-version"]
        self.login = headers["login"], headers["passcode"]
        urls = [urllib.parse.urlsplit(url) for url in headers["urls"].split(",")]
        self.reconnects = len(urls) > 1
        self.options = {"host_and_ports": [(url.hostname, url.port) for url in urls], "try_loopback_connect": False}
        if self.version != "1.0":
            heartbeats = tuple(int(ms) for ms in headers["heart-beat"].split(","))
            self.options |= {"vhost": "/", "heartbeats": heartbeats, "heart_beat_receive_scale": 3}
        threading.Thread(target=self.supervise, args=(self.connect(),), daemon=True).start()

    def connect(self) -> Attempt:
        attempt = Attempt(self)
        self.connection = CLASSES[self.version](auto_decode=False, **self.options)
        self.connection.set_listener("attempt", attempt)
        try:
            self.connection.connect(*self.login)
        except (OSError, stomp.exception.NotConnectedException):
            attempt.lost.set()  # a dying node can accept the connection and then reset it
        return attempt

    def supervise(self, attempt: Attempt) -> None:
        while True:
            attempt.lost.wait()
            with self.state:
                self.connected = False
            self.report("CLOSED", {}, b"")
            if not self.reconnects:
                return
            attempt = self.connect()

    def report(self, event: str, headers: dict[str, str], body: bytes) -> None:
        with OUTPUT:
            print(self.name, event, urllib.parse.urlencode(headers), base64.b64encode(body).decode(), flush=True)

    def close(self) -> None:
        self.reconnects = False
        self.connection.disconnect()

    def identify(self, message: dict[str, str]) -> list[str]:
        """Returns the arguments of ack and nack, which depend on the version."""
        names = {"1.0": ["message-id"], "1.1": ["message-id", "subscription"], "1.2": ["ack"]}
        return [message[name] for name in names[self.version]]

    def execute(self, command: str, headers: dict[str, str], body: bytes) -> None:
        match command:
            case "SEND":
                self.connection.send(headers.pop("destination"), body, headers=headers)
            case "SUBSCRIBE":
                self.connection.subscribe(headers.pop("destination"), headers.pop("id"), headers.pop("ack", "auto"), headers)
            case "UNSUBSCRIBE":
                self.connection.unsubscribe(id=headers.pop("id"), headers=headers)
            case "ACK" | "NACK":
                getattr(self.connection, command.lower())(*self.identify(headers), receipt=headers.get("receipt"))
            case "BEGIN" | "COMMIT" | "ABORT":
                getattr(self.connection, command.lower())(headers["transaction"])
            case _:
                raise ValueError(f"unknown command {command}")


def main() -> None:
    clients = {}
    for line in sys.stdin:
        name, command, query, body = line.removesuffix("\n").split(" ")
        headers = dict(urllib.parse.parse_qsl(query))
        if command == "CONNECT":
            clients[name] = Client(name, headers)
            continue
        client = clients[name]
        # A command on a lost connection has no effect. The test sees the event CLOSED.
        with contextlib.suppress(OSError, stomp.exception.NotConnectedException):
            if command == "CLOSE":
                client.close()
                continue
            with client.state:
                if client.connected:
                    client.execute(command, headers, base64.b64decode(body))


if __name__ == "__main__":
    main()
