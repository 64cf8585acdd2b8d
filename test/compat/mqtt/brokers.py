"""Three nodes with MQTT listeners."""

import pathlib
import subprocess

import nodes

SCHEMES = {"mqtt": 1, "ws": 1, "mqtts": 2, "wss": 2}  # the node that the clients under test use for each URL scheme


class Warren(nodes.Nodes):
    """MQTT uses the ports below the AMQP ports, which cluster.free_base_port also checks."""

    def __init__(self, binary: str, folder: pathlib.Path) -> None:
        super().__init__(binary, folder)
        self.certificate, self._key = folder / "server.pem", folder / "server.key"
        subject = ["-subj", "/CN=localhost", "-addext", "subjectAltName=DNS:localhost,IP:127.0.0.1"]
        files = ["-keyout", self._key, "-out", self.certificate]
        subprocess.run(["openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", *subject, *files], check=True, capture_output=True)

    def mqtt_port(self, node: int, scheme: str = "mqtt") -> int:
        above = {"mqtt": 0, "ws": nodes.HTTP_ABOVE, "wss": nodes.HTTP_ABOVE, "mqtts": nodes.CLUSTER_ABOVE}[scheme]
        return self.port(node) - nodes.COUNT + above

    def page_port(self) -> int:
        """The port of the web page that may open WebSocket connections."""
        return self.mqtt_port(0, "ws")

    def url(self, scheme: str) -> str:
        path = {"ws": "/ws", "wss": "/mqtt"}.get(scheme, "")
        return f"{scheme}://127.0.0.1:{self.mqtt_port(SCHEMES[scheme], scheme)}{path}"

    def _options(self, node: int) -> list[str]:
        settings: dict[str, object] = {
            "mqtt.listeners.tcp.1": f"127.0.0.1:{self.mqtt_port(node)}",
            "web_mqtt.allow_origins.1": f"http://127.0.0.1:{self.page_port()}",
            # Paho for Python sends the server's own address as its origin.
            "web_mqtt.allow_origins.2": f"http{'s' * (node == SCHEMES['wss'])}://127.0.0.1:{self.mqtt_port(node, 'ws')}",
        }
        if node == SCHEMES["ws"]:
            settings |= {"web_mqtt.tcp.ip": "127.0.0.1", "web_mqtt.tcp.port": self.mqtt_port(node, "ws")}
        if node == SCHEMES["mqtts"]:
            settings["mqtt.listeners.ssl.1"] = f"127.0.0.1:{self.mqtt_port(node, 'mqtts')}"
            settings |= {"web_mqtt.ssl.ip": "127.0.0.1", "web_mqtt.ssl.port": self.mqtt_port(node, "wss")}
            for prefix in "ssl_options", "web_mqtt.ssl":
                settings |= {f"{prefix}.certfile": self.certificate, f"{prefix}.keyfile": self._key}
        path = self._folder / f"node{node + 1}.conf"
        path.write_text("".join(f"{key} = {value}\n" for key, value in settings.items()))
        return ["--config", str(path)]
