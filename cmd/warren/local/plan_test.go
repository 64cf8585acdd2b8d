package local

import (
	"testing"
)

func TestPlanRejectsInvalidOptions(t *testing.T) {
	for _, o := range []Options{
		{Nodes: 0, BasePort: 5672}, {Nodes: 33, BasePort: 5672}, {Nodes: 3, BasePort: 0}, {Nodes: 3, BasePort: 45534}, {Nodes: 3, BasePort: 5672, STOMPPort: 65434},
		{Nodes: 3, BasePort: 5672, Zones: 4}, {Nodes: 5, BasePort: 5672, Replicas: 4},
	} {
		if o.validate() == nil {
			t.Errorf("validate(%+v) succeeded, want an error", o)
		}
	}
	if err := (Options{Nodes: 3, BasePort: 45533}).validate(); err != nil {
		t.Errorf("validate with the highest valid base port: %v", err)
	}
}

func TestPathsAreQuotedForTheShell(t *testing.T) {
	for path, want := range map[string]string{"it's": `'it'\''s'`, "/plain": "/plain", "$HOME x": "'$HOME x'"} {
		if got := quotePath(path); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}

func TestFixedPortsAreDistinct(t *testing.T) {
	for nodes := 1; nodes <= nodesMax; nodes++ {
		o, used := Options{Nodes: nodes, BasePort: 5672, MQTTPort: 1883}, map[int]bool{}
		for i := range nodes {
			p := o.fixedPorts(i)
			for _, port := range []int{p.amqp, p.http, p.metrics, p.cluster, p.amqps, p.https, p.mqtt, p.webMQTT} {
				if used[port] && port != 0 {
					t.Errorf("%d nodes use the port %d twice", nodes, port)
				}
				used[port] = true
			}
		}
	}
}
