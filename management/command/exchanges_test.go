package command_test

import (
	"fmt"
	"slices"
	"testing"

	"warren/fsm/meta"
	"warren/management/api"
	"warren/management/managementtest"
)

func TestListTopology(t *testing.T) {
	n := &managementtest.Node{}
	n.Bootstrap()
	n.Apply(meta.QueueDeclare{VHost: "/", Name: "q", Durable: true, Group: 1})
	n.Apply(meta.Bind{Binding: meta.Binding{VHost: "/", Source: "amq.topic", Destination: "q", Key: "k"}})
	n.Apply(meta.Bind{Binding: meta.Binding{VHost: "/", Source: "amq.topic", Destination: "amq.fanout", ToExchange: true}})
	if rows := n.Do(t, "list_exchanges").Rows; len(rows) != 7 || rows[1]["name"] != "amq.direct" || rows[1]["type"] != "direct" {
		t.Errorf("list_exchanges = %v, want 7 exchanges with amq.direct second", rows)
	}
	var got []string
	for _, r := range n.Do(t, "list_bindings").Rows {
		got = append(got, fmt.Sprint(r["source_name"], ">", r["destination_kind"], r["destination_name"], r["routing_key"]))
	}
	if want := []string{">queueqq", "amq.topic>queueqk", "amq.topic>exchangeamq.fanout"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
	n.Cluster = api.Status{Cluster: "c", Node: "node1", Version: "1", Members: []api.Member{{Name: "node1", Alive: true}, {Name: "node2"}}}
	row := n.Do(t, "cluster_status").Rows[0]
	if fmt.Sprint(row["disk_nodes"], row["running_nodes"]) != "[node1 node2] [node1]" {
		t.Errorf("cluster status = %v, want two disk nodes and node1 running", row)
	}
}
