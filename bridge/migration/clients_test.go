package migration

import (
	"fmt"
	"strings"
	"testing"

	"warren/management/api"
)

func TestPlanWarnsOnlyOfUnsupportedProtocols(t *testing.T) {
	for protocol, warnings := range map[string]int{"AMQP 0-9-1": 0, "AMQP 1-0": 0, "AMQP 1.0": 0, "Web AMQP 1-0": 0, "STOMP 1.2": 0, "MQTT 5-0": 0, "XMPP": 1} {
		var p plan
		p.Clients = []api.MigrationClient{{Protocol: protocol}}
		if p.checkClients(); strings.Count(fmt.Sprint(p.Obstacles), "does not support") != warnings {
			t.Errorf("obstacles for a client of %s = %v, want %d about its protocol", protocol, p.Obstacles, warnings)
		}
	}
}
