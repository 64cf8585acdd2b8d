"""Paho for Python as the echo client that conftest.py describes."""

import sys
import urllib.parse

from paho.mqtt import client as paho


def main(url: urllib.parse.SplitResult, version: int, prefix: str, certificate: str) -> None:
    def echo(_client: paho.Client, _data: None, message: paho.MQTTMessage) -> None:
        client.publish(message.topic.replace("/in/", "/out/", 1), message.payload, message.qos, properties=message.properties)

    transport = "websockets" if url.scheme.startswith("ws") else "tcp"
    client = paho.Client(paho.CallbackAPIVersion.VERSION2, prefix, protocol=version, transport=transport, reconnect_on_failure=False)
    client.ws_set_options(url.path)
    if url.scheme in ("mqtts", "wss"):
        client.tls_set(certificate)
    client.username_pw_set("guest", "guest")
    client.will_set(f"{prefix}/status", "offline", qos=1, retain=True)
    client.on_connect = lambda *_: client.subscribe(f"{prefix}/in/#", 2)
    client.on_subscribe = lambda *_: client.publish(f"{prefix}/status", "online", qos=1, retain=True)
    client.on_message = echo
    client.connect(url.hostname, url.port)
    client.loop_forever()


if __name__ == "__main__":
    main(urllib.parse.urlsplit(sys.argv[1]), int(sys.argv[2]), sys.argv[3], sys.argv[4])
