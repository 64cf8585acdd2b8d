"""Runs the test suite of npm's rabbitmq-stream-js-client against three nodes: make test NAME=stream-js.

    python3 js.py BINARY FOLDER [MOCHA ARGUMENT...]

The package, which includes its tests, is fetched into FOLDER once. The run needs root, npm and openssl. It takes place in
a network namespace with loopback alone, where the hosts node1 to node3 have RabbitMQ's default ports, and localhost:5552
is the load balancer that the suite expects.
"""

import contextlib
import itertools
import os
import pathlib
import shutil
import socket
import subprocess
import sys
import threading
import time
import urllib.request

PACKAGE = "rabbitmq-stream-js-client@1.0.0"
HOSTS = {f"node{i}": f"127.0.0.1{i}" for i in (1, 2, 3)}
FIRST = next(iter(HOSTS))
STREAM_PORT = 5552
USER = "rabbit"  # also the password; the suite has both in its code
READY_SECONDS = 120


def run(*command, **options):
    return subprocess.run([str(word) for word in command], check=True, **options)


def fetch(folder):
    if (folder / "package" / "node_modules").exists():
        return
    folder.mkdir(parents=True, exist_ok=True)
    archive = run("npm", "pack", "--silent", PACKAGE, cwd=folder, stdout=subprocess.PIPE, text=True).stdout.strip()
    run("tar", "xzf", archive, cwd=folder)
    run("npm", "install", "--ignore-scripts", "--no-audit", "--no-fund", cwd=folder / "package")


def make_certificates(folder):
    """Writes the files that the suite expects from tls-gen."""
    folder.mkdir(parents=True, exist_ok=True)

    def issue(name, subject, *options):
        files = ["-keyout", f"{name}_key.pem", "-out", f"{name}_certificate.pem"]
        run("openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", subject, *files, *options, cwd=folder, capture_output=True)

    signed = ["-CA", "ca_certificate.pem", "-CAkey", "ca_key.pem", "-addext", "basicConstraints=CA:FALSE"]
    issue("ca", "/CN=ca")
    issue("server", "/CN=server", *signed, "-addext", "subjectAltName=" + ",".join(f"DNS:{host}" for host in HOSTS))
    issue(f"client_{FIRST}", f"/CN={FIRST}/O=client", *signed)


def start_node(binary, folder, certificates, host):
    ip = HOSTS[host]
    settings = {
        "node_name": f"warren@{host}",
        "default_user": USER,
        "default_pass": USER,
        "stream.listeners.tcp.default": f"{ip}:{STREAM_PORT}",
        "stream.listeners.ssl.default": f"{ip}:5551",
        "stream.advertised_host": host,
        "ssl_options.cacertfile": certificates / "ca_certificate.pem",
        "ssl_options.certfile": certificates / "server_certificate.pem",
        "ssl_options.keyfile": certificates / "server_key.pem",
        "ssl_options.verify": "verify_peer",
        "ssl_options.fail_if_no_peer_cert": "false",
        "auth_mechanisms.1": "PLAIN",
        "auth_mechanisms.2": "EXTERNAL",
    }
    config = folder / f"{host}.conf"
    config.write_text("".join(f"{key} = {value}\n" for key, value in settings.items()))
    command = [binary, "server", "--config", config, "--data-dir", folder / host, "--amqp-listen", f"{ip}:5672", "--http-listen", f"{ip}:15672"]
    command += ["--cluster-listen", f"{ip}:25672", "--cluster-advertise", f"{ip}:25672", "--bootstrap-expect", str(len(HOSTS))]
    command += ["--join", ",".join(f"{peer}:25672" for peer in HOSTS.values())]
    with open(folder / f"{host}.log", "wb") as log:
        return subprocess.Popen(command, env=os.environ | {"WARREN_METRICS_LISTEN": "none"}, stdout=log, stderr=log)


def await_ready(host, node):
    deadline = time.monotonic() + READY_SECONDS
    while node.poll() is None and time.monotonic() < deadline:
        with contextlib.suppress(OSError), urllib.request.build_opener(urllib.request.ProxyHandler({})).open(f"http://{host}:15672/readyz"):
            return
        time.sleep(0.2)
    sys.exit(f"{host} did not become ready; see its log")


def balance(listener):
    """Passes connections to the nodes in turn."""

    def copy(source, target):
        with contextlib.suppress(OSError), source:
            while data := source.recv(1 << 16):
                target.sendall(data)
            target.shutdown(socket.SHUT_RDWR)

    for host in itertools.cycle(HOSTS):
        ends = listener.accept()[0], socket.create_connection((host, STREAM_PORT))
        for pair in ends, ends[::-1]:
            threading.Thread(target=copy, args=pair, daemon=True).start()


def test(binary, folder, mocha_arguments):
    """Runs as the first process of its namespaces, so the nodes end with it."""
    package, data = folder / "package", folder / "nodes"
    shutil.rmtree(data, ignore_errors=True)
    data.mkdir()
    (data / "hosts").write_text("127.0.0.1 localhost\n" + "".join(f"{ip} {host}\n" for host, ip in HOSTS.items()))
    run("mount", "--bind", data / "hosts", "/etc/hosts")
    run("ip", "link", "set", "lo", "up")
    certificates = package / "tls-gen" / "basic" / "result"
    make_certificates(certificates)

    for host, node in [(host, start_node(binary, data, certificates, host)) for host in HOSTS]:
        await_ready(host, node)
    threading.Thread(target=balance, args=[socket.create_server(("127.0.0.1", STREAM_PORT))], daemon=True).start()

    # The same preparation as in the package's own CI.
    ctl = [binary, "ctl", "--data-dir", data / FIRST]
    client = f"O=client,CN={FIRST}"
    run(*ctl, "add_user", client, "unused")
    run(*ctl, "clear_password", client)
    run(*ctl, "set_permissions", client, ".*", ".*", ".*")
    run(*ctl, "add_super_stream", "super-stream-test", "--partitions", 2)

    nodes = ";".join(f"{host}:{STREAM_PORT}" for host in HOSTS)
    mocha = ["node_modules/.bin/mocha", "--exit", *(mocha_arguments or ["test"])]
    return subprocess.run(mocha, cwd=package, env=os.environ | {"RABBIT_MQ_TEST_NODES": nodes}, check=False).returncode


def main(binary, folder, *mocha_arguments):
    binary, folder = pathlib.Path(binary).resolve(), pathlib.Path(folder).resolve()
    if os.environ.get("STREAM_JS_ISOLATED"):
        return test(binary, folder, mocha_arguments)
    fetch(folder)
    unshare = ["unshare", "--net", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc"]
    return subprocess.run([*unshare, sys.executable, *sys.argv], env=os.environ | {"STREAM_JS_ISOLATED": "1"}, check=False).returncode


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
