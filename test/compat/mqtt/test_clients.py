"""Each client library exchanges messages with Paho and pika on another node."""

import shutil

import brokers
import pika
import programs
import pytest
from paho.mqtt.packettypes import PacketTypes
from paho.mqtt.properties import Properties

LEVELS = {"3.1": 3, "3.1.1": 4, "5.0": 5}
LIBRARIES = [(library, version, scheme) for library in ("paho_python", "paho_go") for version in LEVELS for scheme in brokers.SCHEMES]
LIBRARIES += [("mqtt_js", "3.1", "ws"), ("mqtt_js", "3.1.1", "ws"), ("mqtt_js", "5.0", "wss")]
BINARY = bytes(range(256)) * 400  # larger than a TLS record and a WebSocket frame with a short length


def bind_queue(channel, key):
    queue = channel.queue_declare("", exclusive=True).method.queue
    channel.queue_bind(queue, "amq.topic", key)
    return queue


def get(channel, queue):
    method, properties, body = next(channel.consume(queue, auto_ack=True, inactivity_timeout=programs.PATIENCE))
    assert method, "no message arrived"
    return method.routing_key, properties, body


@pytest.mark.parametrize("library, version, scheme", LIBRARIES)
def test_a_library_echoes_messages_and_leaves_its_will(request, nodes, connect, channel, name, library, version, scheme):
    start = request.getfixturevalue(library)
    peer = connect(0).subscribe(f"{name}/status").subscribe(f"{name}/out/#")
    program = start(nodes.url(scheme), LEVELS[version], name, nodes.certificate)
    assert peer.receive().payload == b"online"

    properties = Properties(PacketTypes.PUBLISH)
    properties.ContentType, properties.ResponseTopic, properties.CorrelationData = "image/png", "reply/here", b"\0\xff"
    properties.UserProperty = [("a", "1"), ("a", "2"), ("b", "ü")]
    for qos, payload in enumerate([b"", BINARY, "grüße".encode()]):
        peer.publish(f"{name}/in/v1.2/ü", payload, qos, properties=properties)
        echo = peer.receive()
        assert (echo.topic, echo.qos, echo.payload) == (f"{name}/out/v1.2/ü", qos, payload)
        assert echo.properties.json() == (properties.json() if version == "5.0" else {})

    queue = bind_queue(channel, f"{name}.out.amqp")
    sent = pika.BasicProperties(delivery_mode=2, content_type="text/plain", correlation_id="7", headers={"unit": "°C"})
    channel.basic_publish("amq.topic", f"{name}.in.amqp", b"21", sent)
    key, received, body = get(channel, queue)
    assert (key, received.delivery_mode, body) == (f"{name}.out.amqp", 2, b"21")
    if version == "5.0":
        assert (received.content_type, received.correlation_id, received.headers["unit"]) == ("text/plain", "7", "°C")
    assert peer.receive().topic == f"{name}/out/amqp"

    program.kill()
    assert peer.receive().payload == b"offline"
    status = peer.subscribe(f"{name}/+").receive()
    assert (status.payload, status.retain) == (b"offline", True)


@pytest.mark.parametrize("qos, session_expiry", [(1, 0), (2, 0), (2, 60)])
def test_mqtt_js_publishes_a_burst_beyond_the_receive_maximum(mqtt_js_burst, nodes, channel, name, qos, session_expiry):
    count, queue = 10_000, bind_queue(channel, name)
    mqtt_js_burst(nodes.url("mqtt"), name, count, qos, session_expiry).finish()
    assert [int(get(channel, queue)[2]) for _ in range(count)] == list(range(count))


@pytest.fixture
def mosquitto(run, nodes):
    """Starts mosquitto_pub or mosquitto_sub, without a login."""
    if not shutil.which("mosquitto_sub"):
        pytest.skip("mosquitto_sub is not installed; on Debian: apt-get install mosquitto-clients")

    def start(program, version, node, *options):
        scheme = "mqtts" if node == brokers.SCHEMES["mqtts"] else "mqtt"
        tls = ["--cafile", nodes.certificate] if scheme == "mqtts" else []
        return run(f"mosquitto_{program}", "-h", "127.0.0.1", "-p", nodes.mqtt_port(node, scheme), "-V", version.replace(".", "").rstrip("0"), *tls, *options)

    return start


@pytest.mark.parametrize("version", LEVELS)
def test_mosquitto_sub_resumes_its_session_on_another_node(mosquitto, channel, name, version):
    session = ["-c", "-i", name, "-q", 2, "-t", f"{name}/#"]
    mosquitto("sub", version, 0, *session, "-E").finish()
    channel.basic_publish("amq.topic", f"{name}.amqp", b"from pika", pika.BasicProperties(delivery_mode=2))
    for qos in range(3):
        mosquitto("pub", version, 1, "-q", qos, "-t", f"{name}/{qos}", "-m", "queued").finish()
    lines = mosquitto("sub", version, 2, *session, "-C", 4, "-F", "%t %q %p").finish().splitlines()
    assert sorted(lines) == [f"{name}/{qos} {qos} queued" for qos in range(3)] + [f"{name}/amqp 1 from pika"]


@pytest.mark.parametrize("version", LEVELS)
def test_mosquitto_pub_reaches_pika_and_later_subscribers(mosquitto, channel, name, version):
    queue = bind_queue(channel, f"{name}.*")
    mosquitto("pub", version, 2, "-q", 2, "-r", "-t", f"{name}/door", "-m", "open").finish()
    key, _, body = get(channel, queue)
    assert (key, body) == (f"{name}.door", b"open")
    assert mosquitto("sub", version, 1, "-t", f"{name}/+", "-C", 1, "-F", "%t %r %p").finish() == f"{name}/door 1 open"
