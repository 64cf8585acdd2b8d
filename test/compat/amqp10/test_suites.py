"""The tests of RabbitMQ's Go client and the broker tests of Azure/go-amqp pass, apart from the named exceptions.

The suites expect RabbitMQ's default ports and name foreign hosts, so they need a network namespace with only loopback.
"""

import concurrent.futures
import json
import os
import re
import socket
import subprocess

import nodes as clusters
import pytest
import suites

import cluster

PATIENCE = 300  # seconds for one suite
GINKGO_FLAGS = ["-ginkgo.no-color", "-ginkgo.seed=1", f"-ginkgo.timeout={PATIENCE - 40}s"]  # its own timeout still writes a report

SHARED_SECRET = "its token is signed with a shared secret (HS256), which Warren refuses"
RABBITMQ_EXCEPTIONS = {
    "OAuth2 Connection should success": SHARED_SECRET,
    "OAuth2 Connection should disconnect after the timeout": SHARED_SECRET,
    "OAuth2 Connection should be alive after token refresh": SHARED_SECRET,
    "OAuth2 Connection should use the new token to reconnect": SHARED_SECRET,
    "Setting OAuth2 on the Environment should work": SHARED_SECRET,
}


class DefaultPorts(clusters.Nodes):
    """The first node has RabbitMQ's ports, and the users and certificates that RabbitMQ's client expects.

    Azure's tests use the second node, which permits addresses of version 1, because they declare queues by attaching.
    """

    def port(self, node):
        return 5672 + node

    def _options(self, node):
        files = suites.RABBITMQ.root / ".ci"
        settings = {
            "anonymous_login": "true",
            "auth_mechanisms.1": "PLAIN",
            "auth_mechanisms.2": "ANONYMOUS",
            "auth_mechanisms.3": "EXTERNAL",
            "deprecated_features.permit.amqp_address_v1": str(node == 1).lower(),
            "session_max_per_connection": 128,  # one of Azure's tests exceeds the default, which is RabbitMQ's
            "load_definitions": files / "ubuntu" / "definitions.json",
        }
        if node == 0:
            settings |= {
                "listeners.ssl.default": "127.0.0.1:5671",
                "ssl_options.cacertfile": files / "certs" / "ca_certificate.pem",
                "ssl_options.certfile": files / "certs" / "server_localhost_certificate.pem",
                "ssl_options.keyfile": files / "certs" / "server_localhost_key.pem",
                "ssl_options.verify": "verify_peer",
            }
        path = self._folder / f"node{node + 1}.conf"
        path.write_text("".join(f"{key} = {value}\n" for key, value in settings.items()))
        return ["--config", str(path), "--name", f"rabbit{node + 1}"]  # a test expects "rabbit" in a leader's name


@pytest.fixture(scope="module", autouse=True)
def broker(request, tmp_path_factory):
    if not (suites.RABBITMQ.binary.exists() and suites.AZURE.binary.exists()):
        pytest.skip("the suites are not compiled; ./test.sh amqp10 compiles them")
    if [name for _, name in socket.if_nameindex()] != ["lo"]:
        pytest.skip("needs a network namespace with only loopback; ./test.sh amqp10 creates one")
    folder = tmp_path_factory.mktemp("suites")
    started = DefaultPorts(cluster.program(folder), folder)
    try:
        started.start()
        yield
    finally:
        if request.session.testsfailed:
            print(started.logs())
        started.stop()


def run(suite, *flags):
    environment = os.environ | {"AMQP_BROKER_ADDR": "amqp://guest:guest@localhost:5673"}
    command = [suite.binary, "-test.v", f"-test.timeout={PATIENCE}s", *flags]
    result = subprocess.run(command, check=False, cwd=suite.root / suite.package, env=environment, capture_output=True, text=True)
    return result.stdout + result.stderr


def check(failures, exceptions):
    """Requires that exactly the exceptions have failed. failures has the output of each test that has not passed."""
    unexpected = [f"{name}: {output[-2000:]}" for name, output in failures.items() if name not in exceptions]
    unexpected += [f"{name}: it passes, so remove its exception" for name in exceptions if name not in failures]
    if unexpected:
        pytest.fail("\n\n".join(unexpected), pytrace=False)


def failed_go_tests(output, names):
    return {name: output.partition(f"=== RUN   {name}\n")[2].partition(f"FAIL: {name} ")[0] for name in names if f"--- PASS: {name} " not in output}


def test_rabbitmq_amqp_go_client(tmp_path):
    def run_half(name, *flags):
        report = tmp_path / f"{name}.json"
        output = run(suites.RABBITMQ, *GINKGO_FLAGS, f"-ginkgo.json-report={report}", f"-ginkgo.{name}-file=recovery", *flags)
        assert report.exists(), output[-5000:]
        return output, json.loads(report.read_text())[0]["SpecReports"]

    # The recovery tests mostly wait, so they run beside the others. Each half reports the other as skipped.
    with concurrent.futures.ThreadPoolExecutor() as pool:
        recovery = pool.submit(run_half, "focus", "-test.run=TestPkg")
        output, others = run_half("skip")
    specs = [spec for spec in recovery.result()[1] if "recovery" in spec["LeafNodeLocation"]["FileName"]]
    specs += [spec for spec in others if "recovery" not in spec["LeafNodeLocation"]["FileName"]]
    assert specs
    failures = {
        spec["LeafNodeText"]: "{Message}\n{Location[FileName]}:{Location[LineNumber]}".format(**spec["Failure"]) if "Failure" in spec else spec["State"]
        for spec in specs
        if spec["State"] != "passed"
    }
    check(failures | failed_go_tests(output, re.findall(r"^=== RUN   (Example\w*)$", output, re.MULTILINE)), RABBITMQ_EXCEPTIONS)


def test_azure_go_amqp():
    names = re.findall(r"^func (Test\w+)", (suites.AZURE.root / "integration_test.go").read_text(), re.MULTILINE)
    assert names
    check(failed_go_tests(run(suites.AZURE, f"-test.run=^({'|'.join(names)})$"), names), {})
