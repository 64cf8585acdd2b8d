"""TLS, with the certificates of `warren up --tls`."""

import queue
import ssl

import cluster as clusters
import pika
import pytest


@pytest.fixture(scope="module")
def secured(tmp_path_factory):
    folder = tmp_path_factory.mktemp("tls")
    up = clusters.Up(clusters.program(folder), str(folder / "data"), "--nodes", "1", "--tls")
    yield up.base - 1, folder / "data" / "tls"
    up.stop()


def connect(port, context, credentials):
    options = pika.SSLOptions(context, "localhost")
    return pika.Connection(pika.ConnectionParameters("localhost", port, ssl_options=options, credentials=credentials))


@pytest.mark.parametrize("by", ["password", "certificate"])
def test_a_client_logs_in_over_tls(secured, by):
    port, files = secured
    context = ssl.create_default_context(cafile=files / "ca.pem")
    credentials = pika.PlainCredentials("guest", "guest")
    if by == "certificate":
        context.load_cert_chain(files / "client.pem", files / "client.key")
        credentials = pika.credentials.ExternalCredentials()
    with connect(port, context, credentials) as connection:
        channel = connection.channel()
        channel.queue_declare(queue="tls", durable=True)
        answers = queue.Queue()
        channel.confirm_delivery(answers.put)
        body = b"x" * 300_000  # of many records
        channel.basic_publish(exchange="", routing_key="tls", body=body)
        answers.get(timeout=clusters.PATIENCE)
        _, _, got = channel.basic_get(queue="tls", auto_ack=True)
        assert got == body
