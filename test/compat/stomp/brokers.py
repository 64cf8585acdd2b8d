"""Three nodes with STOMP and Web STOMP listeners, of Warren or of RabbitMQ. Both read the same keys."""

import json
import os
import pathlib
import signal
import subprocess
import urllib.request

import nodes
import programs

import cluster

BINARY_NODE = 2  # this node sends binary WebSocket messages, and the others send text
HTTP_AUTH_NODE = 1  # this node takes a WebSocket client's login from its HTTP request


class Warren(nodes.Nodes):
    """STOMP uses the ports below the AMQP ports, which cluster.free_base_port also checks."""

    def stomp_port(self, node: int) -> int:
        return self.port(node) - nodes.COUNT

    def web_port(self, node: int) -> int:
        return self.stomp_port(node) + nodes.HTTP_ABOVE

    def page_port(self) -> int:
        """The port of the web page that may open WebSocket connections."""
        return self.stomp_port(0) + nodes.CLUSTER_ABOVE

    def api(self, method: str, path: str, body: dict | None = None, node: int = 0) -> dict | list | None:
        request = urllib.request.Request(
            f"http://127.0.0.1:{self.port(node) + nodes.HTTP_ABOVE}/api/{path}",
            data=None if body is None else json.dumps(body).encode(),
            headers={"Authorization": "Basic Z3Vlc3Q6Z3Vlc3Q=", "Content-Type": "application/json"},  # guest:guest
            method=method,
        )
        with urllib.request.urlopen(request, timeout=nodes.ASK_SECONDS) as response:
            return json.loads(response.read() or "null")

    def connection(self, peer_port: int) -> dict:
        """Waits until the HTTP API lists the connection from this port, and returns its entry."""

        def find() -> dict | None:
            return next((entry for entry in self.api("GET", "connections") if entry.get("peer_port") == peer_port), None)

        return programs.until(find, "the connection is listed")

    def _settings(self, node: int) -> dict[str, object]:
        settings = {
            "stomp.listeners.tcp.1": f"127.0.0.1:{self.stomp_port(node)}",
            "web_stomp.tcp.ip": "127.0.0.1",
            "web_stomp.tcp.port": self.web_port(node),
            "web_stomp.allow_origins.1": f"http://127.0.0.1:{self.page_port()}",
        }
        if node == BINARY_NODE:
            settings["web_stomp.ws_frame"] = "binary"
        if node == HTTP_AUTH_NODE:
            settings["web_stomp.use_http_auth"] = "true"
        return settings

    def _write_config(self, node: int) -> pathlib.Path:
        path = self._folder / f"node{node + 1}.conf"
        path.write_text("".join(f"{key} = {value}\n" for key, value in self._settings(node).items()))
        return path

    def _options(self, node: int) -> list[str]:
        return ["--config", str(self._write_config(node))]


class RabbitMQ(Warren):
    """The binary is the script rabbitmq-server. It leaves Erlang's port mapper, epmd, running."""

    _cookie = os.urandom(16).hex()

    def _settings(self, node: int) -> dict[str, object]:
        return {
            **super()._settings(node),
            "listeners.tcp.1": f"127.0.0.1:{self.port(node)}",
            "management.tcp.ip": "127.0.0.1",
            "management.tcp.port": self.port(node) + nodes.HTTP_ABOVE,
            "collect_statistics_interval": 500,
            "consumer_disconnected_timeout": 1000,  # by default, a dead node's consumers keep their messages for a minute
            "cluster_formation.peer_discovery_backend": "classic_config",
            **{f"cluster_formation.classic_config.nodes.{i}": f"node{i}@localhost" for i in range(1, nodes.COUNT + 1)},
        }

    def _launch(self, node: int) -> subprocess.Popen:
        plugins = self._folder / f"node{node + 1}.plugins"
        plugins.write_text("[rabbitmq_management,rabbitmq_stomp,rabbitmq_web_stomp].\n")
        environment = {
            "HOME": str(self._folder),
            "ERL_EPMD_ADDRESS": "127.0.0.1",
            "RABBITMQ_NODENAME": f"node{node + 1}@localhost",
            "RABBITMQ_ERLANG_COOKIE": self._cookie,
            "RABBITMQ_DIST_PORT": str(self.port(node) + nodes.CLUSTER_ABOVE),
            "RABBITMQ_CONFIG_FILE": str(self._write_config(node)),
            "RABBITMQ_ENABLED_PLUGINS_FILE": str(plugins),
            "RABBITMQ_MNESIA_BASE": str(self._folder),
            "RABBITMQ_LOG_BASE": str(self._folder),
            "RABBITMQ_LOGS": "-",
        }
        with open(self._log(node), "ab") as log:
            return subprocess.Popen([self._binary], env=os.environ | environment, stdout=log, stderr=log, start_new_session=True)

    def _ready(self, node: int) -> bool:
        if self._processes[node].poll() is not None:
            raise RuntimeError(f"node {node + 1} exited with {self._processes[node].returncode}")
        try:
            running = [member for member in self.api("GET", "nodes", node=node) if member["running"]]
        except OSError:
            return False
        listening = not any(cluster.free(port(node)) for port in (self.port, self.stomp_port, self.web_port))
        return listening and len(running) == len(self.running())

    def leader(self, name: str, node: int = 0) -> int:
        leader = programs.until(lambda: self.api("GET", f"queues/%2F/{name}", node=node).get("leader"), f"{name} has a leader")
        return int(leader.removeprefix("node").removesuffix("@localhost")) - 1

    def kill(self, node: int) -> None:
        os.killpg(self._processes[node].pid, signal.SIGKILL)
        super().kill(node)

    def stop(self) -> None:
        for node in self.running():
            self.kill(node)
