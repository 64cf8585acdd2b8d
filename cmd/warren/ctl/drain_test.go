package ctl

import (
	"io"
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
