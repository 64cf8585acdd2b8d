"""A Mosquitto broker exchanges messages with the cluster through a bridge."""

import shutil
import socket

import peer
import pika
import pytest


@pytest.fixture
def bridge(run, nodes, name, tmp_path):
    """Starts Mosquitto with a bridge for the test's topics, and returns a client of that Mosquitto."""
    if not shutil.which("mosquitto"):
        pytest.skip("Mosquitto is not installed; on Debian: apt-get install mosquitto")
    clients = []

    def start(qos="", setting=""):
        with socket.create_server(("127.0.0.1", 0)) as probe:
            port = probe.getsockname()[1]
        config = tmp_path / "mosquitto.conf"
        server = [f"listener {port} 127.0.0.1", "allow_anonymous true", "log_type all"]
        connection = [f"connection {name}", f"address 127.0.0.1:{nodes.mqtt_port(1)}", f"topic {name}/# both {qos}", setting]
        config.write_text("\n".join(server + connection) + "\n")
        run("mosquitto", "-c", config).await_line("Received SUBACK")
        clients.append(peer.Peer([port]))
        return clients[-1]

    yield start
    for client in clients:
        client.close()


@pytest.mark.parametrize("setting", ["", "cleansession true", "bridge_protocol_version mqttv31", "bridge_protocol_version mqttv50"])
def test_a_bridge_gets_no_echo_and_retains_updates(bridge, connect, name, setting):
    edge = bridge(setting=setting).subscribe(f"{name}/#")
    centre = connect(0).subscribe(f"{name}/lamp")
    edge.publish(f"{name}/lamp", "toggle")
    assert centre.receive().payload == b"toggle"
    centre.publish(f"{name}/config", "v2", retain=True)
    assert [edge.receive().payload for _ in range(2)] == [b"toggle", b"v2"]
    retained = edge.subscribe(f"{name}/config").receive()
    assert (retained.payload, retained.retain) == (b"v2", True)


def test_a_bridge_carries_bursts_with_qos_2_in_both_directions(bridge, connect, name):
    edge, centre, count = bridge(qos=2), connect(0), 300
    for publisher, subscriber, topic in (edge, centre, f"{name}/up"), (centre, edge, f"{name}/down"):
        subscriber.subscribe(topic, 1)
        for number in range(count):
            publisher.client.publish(topic, number, 2)
        assert [int(subscriber.receive().payload) for _ in range(count)] == list(range(count))


def test_a_bridge_gets_messages_from_amqp(bridge, channel, name):
    edge = bridge().subscribe(f"{name}/+")
    channel.basic_publish("amq.topic", f"{name}.door", b"open", pika.BasicProperties(delivery_mode=2))
    assert edge.receive().payload == b"open"
