package ctl

import (
	"io"
	"net"
	"testing"
)

func TestOnlyDrainOfRabbitMQUpgradeEndsWithStartApp(t *testing.T) {
	n := startSingleNode(t, "a", "")
	n.ctl("await_startup", 0, "")
	for program, exitAfterStart := range map[string]int{"rabbitmq-upgrade": 0, "warren ctl": 69} {
		if err := run(t.Context(), program, []string{"--data-dir", n.dir, "drain"}, nil, io.Discard, io.Discard); err != nil {
			t.Fatal(err)
		}
		n.ctl("check_port_connectivity", 69, "(amqp) of a does not accept connections")
		n.ctl("stop_app", 0, "")
		n.ctl("start_app", 0, "")
		n.ctl("check_port_connectivity", exitAfterStart, "")
		n.ctl("revive", 0, "")
		n.publish(true)
	}
}

func TestPortChecksFailWhileClientsAreRefused(t *testing.T) {
	n := startSingleNode(t, "a", "")
	n.ctl("await_startup", 0, "")
	_, port, _ := net.SplitHostPort(n.cfg.AMQPListen)
	checkPorts := func(wantExit int) {
		t.Helper()
		for _, check := range []string{"check_port_connectivity", "check_port_listener " + port, "check_protocol_listener amqp"} {
			n.ctl(check, wantExit, "")
		}
		n.ctl("check_protocol_listener http", 0, "")
	}

	for refuse, accept := range map[string]string{"drain": "revive", "stop_app": "start_app"} {
		n.ctl(refuse, 0, "")
		checkPorts(69)
		n.ctl(accept, 0, "")
		checkPorts(0)
	}
}
