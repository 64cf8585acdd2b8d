package management

import (
	"testing"

	"warren/node/nodetest"
)

func TestChannelsAndConsumersListedClusterWide(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		one := nodetest.Start(t, nodetest.SingleNodeConfig(t, "one")).AwaitReady()
		two := nodetest.Start(t, nodetest.JoinConfig(t, "two", one)).AwaitReady()
		chOne, chTwo := one.Channel(), two.Channel()
		nodetest.Declare(t, chOne, "q")
		if _, err := chOne.Consume("q", "here", false, false, false, false, nil); err != nil {
			t.Fatal(err)
		}
		if _, err := chTwo.Consume("q", "there", false, false, false, false, nil); err != nil {
			t.Fatal(err)
		}
		for _, n := range []*nodetest.Node{one, two} {
			nodetest.Await(t, "the consumers of both nodes to be listed by "+n.Config.Name, func() bool {
				tags := map[any]bool{}
				for _, r := range nodetest.ListRows(t, n, "list_consumers") {
					tags[r["consumer_tag"]] = true
				}
				return len(tags) == 2 && tags["here"] && tags["there"]
			})
			if all := n.Source.API.Clients.Consumers(t.Context(), "/", "q"); len(all) != 2 {
				t.Errorf("%s lists %d consumers of the queue, want 2", n.Config.Name, len(all))
			}
			if all := n.Source.API.Clients.Consumers(t.Context(), "/", "another"); len(all) != 0 {
				t.Errorf("%s lists %+v for another queue", n.Config.Name, all)
			}
			nodes := map[any]bool{}
			for _, r := range nodetest.ListRows(t, n, "list_channels") {
				nodes[r["node"]] = true
			}
			if !nodes["one"] || !nodes["two"] {
				t.Errorf("%s lists the channels of %v", n.Config.Name, nodes)
			}
		}
	})
}
