"""proxy.py API_ADDRESS CONTROL_DIR stands in for kube-proxy, for two ports of the Service warren.

Like kube-proxy, it sends each connection to a random ready pod, or else to one that is terminating but still serves.
"""

import contextlib
import json
import random
import socket
import ssl
import sys
import threading
import urllib.request
from pathlib import Path

SLICES = "/apis/discovery.k8s.io/v1/endpointslices?labelSelector=kubernetes.io/service-name=warren"


def copy(source: socket.socket, sink: socket.socket) -> None:
    with contextlib.suppress(OSError):
        while data := source.recv(65536):
            sink.sendall(data)
    with contextlib.suppress(OSError):
        sink.shutdown(socket.SHUT_RDWR)


class Proxy:
    def __init__(self, api: str, control: Path) -> None:
        token = (control / "tokens").read_text().split(",")[0]
        self.tls = ssl.create_default_context(cafile=control / "server.crt")
        self.request = urllib.request.Request(f"https://{api}:6443{SLICES}", headers={"Authorization": "Bearer " + token})

    def addresses(self) -> list[str]:
        with urllib.request.urlopen(self.request, context=self.tls) as response:
            pods = [pod for item in json.load(response)["items"] for pod in item["endpoints"] or []]
        ready = [pod for pod in pods if pod["conditions"]["ready"]]
        serving = [pod for pod in pods if pod["conditions"]["serving"]]
        return [pod["addresses"][0] for pod in ready or serving]

    def forward(self, client: socket.socket, port: int) -> None:
        with (
            client,
            contextlib.suppress(OSError, IndexError),
            socket.create_connection((random.choice(self.addresses()), port), 5) as server,
        ):
            server.settimeout(None)
            for side in client, server:
                side.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            threading.Thread(target=copy, args=(client, server)).start()
            copy(server, client)

    def serve(self, port: int) -> None:
        listener = socket.create_server(("", port))
        while True:
            threading.Thread(target=self.forward, args=(listener.accept()[0], port)).start()


if __name__ == "__main__":
    proxy = Proxy(sys.argv[1], Path(sys.argv[2]))
    threading.Thread(target=proxy.serve, args=(15672,)).start()
    proxy.serve(5672)
