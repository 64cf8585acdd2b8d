"""A minimal AMQP 0-9-1 connection on pika's codec. Unlike a client library, it sends exactly the frames it is given."""

import collections
import select
import socket
import struct
import time
from collections.abc import Callable
from dataclasses import dataclass

import pika
from pika import frame, spec
from pika.amqp_object import Method

RESPONSE_SECONDS = 60
FRAME_MAX = 131072
FRAME_HEAD = struct.Struct(">BHI")
FRAME_OVERHEAD = FRAME_HEAD.size + 1
WITH_CONTENT = (spec.Basic.Deliver, spec.Basic.GetOk, spec.Basic.Return)
UNSOLICITED = (spec.Basic.Deliver, spec.Basic.Return, spec.Basic.Ack, spec.Basic.Nack, spec.Basic.Cancel)


@dataclass
class Incoming:
    """A method from the broker, with its content if it has any."""

    method: Method
    header: frame.Header | None = None
    body: bytes = b""

    def is_complete(self) -> bool:
        if not isinstance(self.method, WITH_CONTENT):
            return True
        return self.header is not None and len(self.body) == self.header.body_size


Listener = Callable[[Incoming], None]


class Channel:
    def __init__(self, connection: Connection, listener: Listener | None = None) -> None:
        self.connection = connection
        self.is_open = True
        self._number = len(connection.channels)
        self._listener = listener
        self._responses: collections.deque[Method] = collections.deque()
        self._incoming: Incoming | None = None
        connection.channels.append(self)

    def send(self, method: Method) -> None:
        """Buffers a method until the connection's next poll."""
        self.connection.output += frame.Method(self._number, method).marshal()

    def send_content(self, properties: spec.BasicProperties, body: bytes) -> None:
        self.connection.output += frame.Header(self._number, len(body), properties).marshal()
        size = FRAME_MAX - FRAME_OVERHEAD
        for start in range(0, len(body), size):
            self.connection.output += frame.Body(self._number, body[start : start + size]).marshal()

    def response(self) -> Method | None:
        """Waits for the next response. Returns None if the channel is closed instead."""
        deadline = time.monotonic() + RESPONSE_SECONDS
        while self.is_open and not self._responses:
            if time.monotonic() > deadline:
                raise TimeoutError(f"no response from {self.connection.address}")
            self.connection.poll(1)
        return self._responses.popleft() if self._responses else None

    def call(self, method: Method) -> Method | None:
        self.send(method)
        return self.response()

    def receive(self, received: frame.Frame) -> None:
        if isinstance(received, frame.Method):
            self._incoming = Incoming(received.method)
        elif isinstance(received, frame.Header):
            self._incoming.header = received
        else:
            self._incoming.body += received.fragment
        if self._incoming.is_complete():
            self._handle(self._incoming)

    def _handle(self, incoming: Incoming) -> None:
        if self._listener:
            self._listener(incoming)
        if isinstance(incoming.method, spec.Channel.Close):
            self.send(spec.Channel.CloseOk())
            self.is_open = False
        elif isinstance(incoming.method, spec.Connection.Close):
            self.send(spec.Connection.CloseOk())
            self.connection.drop()
        elif not isinstance(incoming.method, UNSOLICITED):
            self._responses.append(incoming.method)


class Connection:
    def __init__(self, url: str, listener: Listener | None = None) -> None:
        parameters = pika.URLParameters(url)
        self.address = (parameters.host, parameters.port)
        self.output = bytearray(frame.ProtocolHeader().marshal())
        self.channels: list[Channel] = []
        self._input = bytearray()
        self._socket = socket.create_connection(self.address, RESPONSE_SECONDS)
        self._socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self._control = Channel(self, listener)
        self._control.response()
        properties = {"capabilities": {"consumer_cancel_notify": True, "basic.nack": True}}
        login = f"\0{parameters.credentials.username}\0{parameters.credentials.password}"
        self._control.call(spec.Connection.StartOk(properties, "PLAIN", login))
        self._control.send(spec.Connection.TuneOk(2047, FRAME_MAX, 0))
        if not self._control.call(spec.Connection.Open(parameters.virtual_host)):
            raise ConnectionError(f"{self.address} refused the user or the vhost")

    @property
    def is_open(self) -> bool:
        return self._control.is_open

    def open_channel(self, listener: Listener | None = None) -> Channel:
        channel = Channel(self, listener)
        channel.call(spec.Channel.Open())
        return channel

    def poll(self, seconds: float = 0) -> None:
        """Sends the buffered frames, and handles those that have arrived. It waits for the first of them."""
        self._flush()
        while self.is_open and select.select([self._socket], [], [], seconds)[0]:
            seconds = 0
            data = self._socket.recv(2 * FRAME_MAX)
            if not data:
                self.drop()
            self._input += data
            self._decode()
        self._flush()

    def close(self) -> None:
        self._control.call(spec.Connection.Close(200, "", 0, 0))
        self.drop()

    def drop(self) -> None:
        """Closes the socket without a handshake."""
        self._flush()
        for channel in self.channels:
            channel.is_open = False
        self._socket.close()

    def _flush(self) -> None:
        if self.output and self.is_open:
            self._socket.sendall(self.output)
        self.output.clear()

    def _decode(self) -> None:
        while len(self._input) >= FRAME_OVERHEAD:
            _, number, size = FRAME_HEAD.unpack_from(self._input)
            end = size + FRAME_OVERHEAD
            if len(self._input) < end:
                return
            _, received = frame.decode_frame(bytes(self._input[:end]))
            del self._input[:end]
            self.channels[number].receive(received)
