package node

import (
	"testing"

	"warren/management/api"
)

// listRows runs a list command and returns its rows.
func listRows(t *testing.T, n *testNode, verb string) []api.Row {
	t.Helper()
	var reply api.Reply
	n.api("guest").Decode(t, 200, "POST", api.ControlPath, api.Request{Verb: verb, VHost: "/"}, &reply)
	return reply.Rows
}

func TestChannelsAndConsumersListedClusterWide(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		one := start(t, singleNodeConfig(t, "one")).awaitReady()
		two := start(t, joinConfig(t, "two", one)).awaitReady()
		chOne, chTwo := one.channel(), two.channel()
		declare(t, chOne, "q")
		if _, err := chOne.Consume("q", "here", false, false, false, false, nil); err != nil {
			t.Fatal(err)
		}
		if _, err := chTwo.Consume("q", "there", false, false, false, false, nil); err != nil {
			t.Fatal(err)
		}
		for _, n := range []*testNode{one, two} {
			await(t, "the consumers of both nodes to be listed by "+n.cfg.Name, func() bool {
				tags := map[any]bool{}
				for _, r := range listRows(t, n, "list_consumers") {
					tags[r["consumer_tag"]] = true
				}
				return len(tags) == 2 && tags["here"] && tags["there"]
			})
			if all := n.source.API.Clients.Consumers(t.Context(), "/", "q"); len(all) != 2 {
				t.Errorf("%s lists %d consumers of the queue, want 2", n.cfg.Name, len(all))
			}
			if all := n.source.API.Clients.Consumers(t.Context(), "/", "another"); len(all) != 0 {
				t.Errorf("%s lists %+v for another queue", n.cfg.Name, all)
			}
			nodes := map[any]bool{}
			for _, r := range listRows(t, n, "list_channels") {
				nodes[r["node"]] = true
			}
			if !nodes["one"] || !nodes["two"] {
				t.Errorf("%s lists the channels of %v", n.cfg.Name, nodes)
			}
		}
	})
}
