"""Paho clients that tests control directly."""

import queue

import programs
from paho.mqtt import client as paho
from paho.mqtt.packettypes import PacketTypes
from paho.mqtt.properties import Properties

SESSION_EXPIRY = 600  # seconds


class Peer:
    """A client that reconnects to the next of its ports when its connection is lost.

    With a client ID, its session is persistent.
    """

    def __init__(self, ports: list[int], version: int = 5, client_id: str = "", will: tuple[str, str] | None = None) -> None:
        self.sessions_present: list[bool] = []  # the flag of each CONNACK
        self.messages: queue.Queue[paho.MQTTMessage] = queue.Queue()
        self._ports = ports
        self._attempts = 0
        self._granted: queue.Queue[list] = queue.Queue()
        self.client = paho.Client(paho.CallbackAPIVersion.VERSION2, client_id, None if version == 5 else not client_id, protocol=version)
        self.client.on_connect = self._on_connect
        self.client.on_pre_connect = self._choose_port
        self.client.on_message = lambda _client, _data, message: self.messages.put(message)
        self.client.on_subscribe = lambda _client, _data, _id, reasons, _properties: self._granted.put(reasons)
        self.client.reconnect_delay_set(0.1, 0.5)
        if will:
            self.client.will_set(*will, qos=1, retain=True)
        options = {}
        if version == 5 and client_id:
            options = {"clean_start": False, "properties": Properties(PacketTypes.CONNECT)}
            options["properties"].SessionExpiryInterval = SESSION_EXPIRY
        self.client.connect("127.0.0.1", ports[0], **options)
        self.client.loop_start()
        programs.until(lambda: self.sessions_present, "the client is connected")

    def _choose_port(self, client: paho.Client, _data: None) -> None:
        client._port = self._ports[self._attempts % len(self._ports)]  # the public setter refuses a change while connecting
        self._attempts += 1

    def _on_connect(self, _client: paho.Client, _data: None, flags: paho.ConnectFlags, reason: paho.ReasonCode, _properties: Properties) -> None:
        if not reason.is_failure:
            self.sessions_present.append(flags.session_present)

    def subscribe(self, topic_filter: str, qos: int = 2) -> Peer:
        self.client.subscribe(topic_filter, qos)
        assert self._granted.get(timeout=programs.PATIENCE) == [qos]
        return self

    def publish(self, topic: str, payload: bytes | str, qos: int = 1, **options: object) -> None:
        sent = self.client.publish(topic, payload, qos, **options)
        sent.wait_for_publish(programs.PATIENCE)
        assert sent.is_published()

    def receive(self) -> paho.MQTTMessage:
        return self.messages.get(timeout=programs.PATIENCE)

    def close(self) -> None:
        self.client.disconnect()
        self.client.loop_stop()
