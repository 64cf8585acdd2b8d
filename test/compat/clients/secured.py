"""A node with TLS that takes tokens, and whoever signs these and the certificates: openssl."""

import base64
import json
import os
import pathlib
import subprocess
import time
import urllib.request

import cluster
import programs

CONFIG = """
ssl_options.cacertfile = {folder}/ca.pem
ssl_options.certfile = {folder}/server.pem
ssl_options.keyfile = {folder}/server.key
ssl_options.verify = verify_peer
ssl_cert_login_from = common_name
auth_mechanisms.1 = PLAIN
auth_mechanisms.2 = EXTERNAL
auth_backends.1 = oauth2
auth_backends.2 = internal
auth_oauth2.resource_server_id = rabbitmq
auth_oauth2.signing_keys.test = {folder}/tokens.pem
auth_oauth2.default_key = test
"""
LIFE = 600  # seconds that a token counts


class Secured:
    """The node's port for AMQP over TLS, the folder of the certificates, and tokens."""

    def __init__(self, binary, folder):
        self.folder = pathlib.Path(folder)
        self._certify("ca", "authority")
        for name, subject in [("server", "localhost"), ("client", "guest")]:
            self._certify(name, subject, "-CA", self._file("ca.pem"), "-CAkey", self._file("ca.key"))
        self._openssl("genpkey", "-quiet", "-algorithm", "RSA", "-out", self._file("tokens.key"))
        self._openssl("pkey", "-in", self._file("tokens.key"), "-pubout", "-out", self._file("tokens.pem"))
        self._file("warren.conf").write_text(CONFIG.format(folder=self.folder))
        self.port = cluster.free_base_port()
        http = f"127.0.0.1:{self.port + 10000}"
        with open(self._file("warren.log"), "wb") as log:
            self._process = subprocess.Popen(
                [os.path.abspath(binary), "server", "--config", self._file("warren.conf"), "--data-dir", self._file("data")]
                + ["--amqp-listen", "none", "--amqps-listen", f"127.0.0.1:{self.port}", "--http-listen", http]
                + ["--metrics-listen", "none", "--cluster-listen", f"127.0.0.1:{self.port + 20000}"],
                stdout=log,
                stderr=log,
                preexec_fn=programs.die_with_parent,
            )
        programs.until(lambda: self._ready(f"http://{http}/readyz"), "the node is ready", cluster.PATIENCE)

    def _file(self, name):
        return self.folder / name

    def _openssl(self, *words, given=None):
        return subprocess.run(["openssl", *words], input=given, check=True, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL).stdout

    def _certify(self, name, subject, *by):
        files = ["-keyout", self._file(f"{name}.key"), "-out", self._file(f"{name}.pem")]
        self._openssl("req", "-x509", *by, "-newkey", "rsa:2048", "-nodes", "-subj", f"/CN={subject}", "-addext", f"subjectAltName=DNS:{subject}", *files)

    def _ready(self, url):
        if self._process.poll() is not None:
            raise RuntimeError(f"the node ended with {self._process.returncode}:\n{self._file('warren.log').read_text()}")
        try:
            urllib.request.urlopen(url, timeout=programs.PATIENCE).close()
        except OSError:
            return False
        return True

    def token(self, queues):
        """A token of ada, who may do everything with queues of these names."""
        scope = " ".join(f"rabbitmq.{right}:*/{queues}" for right in ("configure", "write", "read"))
        claims = {"sub": "ada", "aud": "rabbitmq", "exp": int(time.time()) + LIFE, "scope": f"{scope} rabbitmq.write:*/amq.default"}
        signed = b".".join(packed(json.dumps(part).encode()) for part in ({"alg": "RS256", "typ": "JWT"}, claims))
        return b".".join([signed, packed(self._openssl("dgst", "-sha256", "-sign", self._file("tokens.key"), given=signed))]).decode()

    def stop(self):
        self._process.terminate()
        self._process.wait(cluster.PATIENCE)


def packed(part):
    return base64.urlsafe_b64encode(part).rstrip(b"=")
