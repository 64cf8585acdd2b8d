"""Checks the ports, the variables, the spreading and the disruption budget that the chart renders.
The arguments are the command that renders the chart."""

import json
import subprocess
import sys
import unittest

import yaml

HOST, ZONE = "kubernetes.io/hostname", "topology.kubernetes.io/zone"


class Release:
    def __init__(self, **values):
        text = subprocess.check_output([*sys.argv[1:], "--values", "-"], input=json.dumps(values), text=True)
        self.specs = {(o["kind"], o["metadata"]["name"]): o.get("spec") for o in yaml.safe_load_all(text) if o}
        self.pod = self.specs["StatefulSet", "warren"]["template"]["spec"]
        self.container = self.pod["containers"][0]
        self.budget = self.specs["PodDisruptionBudget", "warren"]["maxUnavailable"]

    def variables(self, name):
        return [v.get("value") or v["valueFrom"] for v in self.container["env"] if v["name"] == name]

    def service_ports(self, name):
        return {p["name"]: p["port"] for p in self.specs["Service", name]["ports"]}


def env(**variables):
    return [{"name": name, "value": value} for name, value in variables.items()]


class Ports(unittest.TestCase):
    def check(self, added, **values):
        release = Release(networkPolicy=True, **values)
        want = {"amqp": 5672, "http": 15672} | added
        self.assertEqual(release.service_ports("warren"), want)
        self.assertCountEqual(
            [(p["name"], p["containerPort"]) for p in release.container["ports"]],
            (want | {"metrics": 15692, "cluster": 25672, "cluster-udp": 25672}).items(),
        )
        allowed = {p["port"] for p in release.specs["NetworkPolicy", "warren"]["ingress"][0]["ports"]}
        self.assertEqual(allowed - {5551}, {5671, 15692, *want.values()} - {5551})
        self.assertLessEqual(set(want.values()), allowed)

    def test_defaults(self):
        self.check({})

    def test_values(self):
        added = {"amqps": 5671, "stream": 5552, "streams": 5551, "public": 15680}
        self.check(added, streams=True, tlsSecret="tls", ingress={"host": "warren.example"})

    def test_every_protocol_in_the_configuration(self):
        ports = {
            "listeners.ssl.1": ("amqps", 5671),
            "stream.listeners.tcp.1": ("stream", 5552),
            "stream.listeners.ssl.1": ("streams", 5551),
            "stomp.listeners.tcp.1": ("stomp", 61613),
            "stomp.listeners.ssl.default": ("stomps", 61614),
            "web_stomp.port": ("web-stomp", 8001),
            "web_stomp.ssl.listener": ("web-stomps", 8002),
            "web_amqp.tcp.listen": ("web-amqp", 8003),
            "web_amqp.ssl.port": ("web-amqps", 8004),
            "management.ssl.port": ("https", 8005),
            "mqtt.listeners.tcp.1": ("mqtt", 1883),
            "mqtt.listeners.ssl.1": ("mqtts", 8883),
            "web_mqtt.tcp.port": ("web-mqtt", 8006),
            "web_mqtt.ssl.port": ("web-mqtts", 8007),
        }
        self.check(dict(ports.values()), configuration="".join(f"{k} = {port}\n" for k, (_, port) in ports.items()))

    def test_syntax(self):
        configuration = """
            # stream.listeners.tcp.1 = 5552
            listeners.tcp.1 = 5672
            listeners.tcp.2 = :::5673\r
            stomp.listeners.tcp.1='0.0.0.0:61613' # a comment
            stomp.listeners.tcp.2 = [::]:61623,:61633
            stomp.listeners.ssl.1 = $(PORT1)
            auth_ldap.port = 389
        """
        self.check({"amqp-2": 5673, "stomp": 61613, "stomp-2": 61623, "stomp-3": 61633}, configuration=configuration)

    def test_later_lines_override(self):
        configuration = "stream.listeners.tcp = none\nstream.listeners.ssl.default = 6551\nweb_amqp.tcp.listen = none"
        self.check({"amqps": 5671, "streams": 6551}, streams=True, tlsSecret="tls", configuration=configuration)

    def test_default_listener_keeps_its_name(self):
        self.check({"amqps": 5671, "amqps-2": 5673}, tlsSecret="tls", configuration="listeners.ssl.1 = 5673")

    def test_implied_ports(self):
        configuration = "web_amqp.tcp.ip = ::\nweb_stomp.ssl.ip = ::\nmanagement.ssl.certfile = /tls.crt"
        self.check({"web-amqp": 15678, "web-stomps": 15673, "https": 15671}, configuration=configuration)

    def test_variables_override_the_configuration(self):
        extra = env(WARREN_STREAM_LISTEN=":6552", WARREN_STOMP_LISTEN="61613")
        self.check({"stream": 6552, "stomp": 61613}, streams=True, extraEnv=extra)

    def test_plugins(self):
        extra = env(RABBITMQ_ENABLED_PLUGINS="rabbitmq_web_stomp,rabbitmq_stream")
        added = {"stomp": 61613, "web-stomp": 15674, "stream": 6552}
        self.check(added, extraEnv=extra, configuration="stream.listeners.tcp.1 = 6552")

    def test_mqtt(self):
        self.check({"amqps": 5671, "mqtt": 1883, "mqtts": 8883}, mqtt=True, tlsSecret="tls")
        self.check({"mqtt": 1883, "web-mqtt": 15675}, extraEnv=env(RABBITMQ_ENABLED_PLUGINS="rabbitmq_web_mqtt"))

    def test_extra_ports(self):
        self.check({"stomp": 61613}, extraPorts={"stomp": 61613})

    def test_extra_ports_take_precedence_over_mqtt(self):
        configuration = "mqtt.listeners.tcp.1 = 1883"
        self.check({"mqtt": 1883}, configuration=configuration, extraPorts={"mqtt": 1883})
        self.check({"iot": 1883}, configuration=configuration, extraPorts={"iot": 1883})
        self.check({"mqtt": 1884, "mqtt-1883": 1883}, configuration=configuration, extraPorts={"mqtt": 1884})

    def test_each_node_has_a_stream_address(self):
        ports = Release(streams=True, tlsSecret="tls").service_ports("warren-nodes")
        self.assertEqual(ports, {"cluster": 25672, "metrics": 15692, "stream": 5552, "streams": 5551})


class Zones(unittest.TestCase):
    def test_zone_comes_from_the_label(self):
        source = {"fieldRef": {"fieldPath": f"metadata.labels['{ZONE}']"}}
        self.assertEqual(Release().variables("WARREN_ZONE"), [source])

    def test_extra_variable_replaces_the_label(self):
        self.assertEqual(Release(extraEnv=env(WARREN_ZONE="a")).variables("WARREN_ZONE"), ["a"])

    def test_hosts_without_zones_are_preferred_apart(self):
        release = Release()
        (preference,) = release.pod["affinity"]["podAntiAffinity"]["preferredDuringSchedulingIgnoredDuringExecution"]
        selector = release.specs["StatefulSet", "warren"]["selector"]
        self.assertEqual(preference["podAffinityTerm"], {"topologyKey": HOST, "labelSelector": selector})

    def test_zone_rule(self):
        for zone_spread, want in ("", "DoNotSchedule"), ("ScheduleAnyway", "ScheduleAnyway"):
            constraints = Release(spread="DoNotSchedule", zoneSpread=zone_spread).pod["topologySpreadConstraints"]
            rules = {c["topologyKey"]: c["whenUnsatisfiable"] for c in constraints}
            self.assertEqual(rules, {HOST: "DoNotSchedule", ZONE: want})


class Replicas(unittest.TestCase):
    def test_variable(self):
        self.assertEqual(Release(replicas=5).variables("WARREN_REPLICAS"), [])
        self.assertEqual(Release(replicas=5, raftReplicas=3).variables("WARREN_REPLICAS"), ["3"])

    def test_budget_is_two_only_when_confirmed(self):
        self.assertEqual(Release(replicas=5).budget, 1)
        self.assertEqual(Release(replicas=5, raftReplicas=5).budget, 1)
        self.assertEqual(Release(replicas=5, raftReplicas=5, fiveReplicasConfirmed=True).budget, 2)


unittest.main(argv=sys.argv[:1])
