package command_test

import (
	"fmt"
	"slices"
	"testing"

	"warren/fsm/meta"
	"warren/internal/simtime"
	"warren/management/managementtest"
	"warren/mq"
)

func listUnresponsive(t *testing.T, n *managementtest.Node, args ...string) (names []string) {
	t.Helper()
	for _, r := range n.Do(t, "list_unresponsive_queues", args...).Rows {
		names = append(names, fmt.Sprint(r["name"], " in ", r["pid"]))
	}
	return names
}

func TestUnresponsiveQueuesWithoutLeader(t *testing.T) {
	n := &managementtest.Node{}
	n.DeclareIn("q", 1)
	if got := listUnresponsive(t, n); len(got) != 0 {
		t.Errorf("unresponsive = %q, want none", got)
	}
	n.Apply(meta.GroupSet{ID: 2, Replicas: []mq.NodeID{"b2"}})
	n.DeclareIn("lost", 2) // the fake has no leader for it
	n.DeclareIn("lost too", 2)
	if got, want := listUnresponsive(t, n), []string{"lost in group 2", "lost too in group 2"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
	n.Counts.NodeID = "a1"
	if got := listUnresponsive(t, n, "--local=true"); len(got) != 0 {
		t.Errorf("node without group 2: unresponsive = %q, want none", got)
	}
	n.Counts.NodeID = "b2"
	if got := listUnresponsive(t, n, "--local=true"); len(got) != 2 {
		t.Errorf("node with group 2: unresponsive = %q, want two queues", got)
	}
}

func TestUnresponsiveQueuesTimeout(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		n := &managementtest.Node{}
		n.DeclareIn("hung", 1) // the fake blocks until the context ends
		if got, want := listUnresponsive(t, n, "--queue-timeout=2"), []string{"hung in group 1"}; !slices.Equal(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	})
}

func TestUnresponsiveQueuesSkipsDeletedQueue(t *testing.T) {
	n := &managementtest.Node{}
	n.DeclareIn("lost", 1)
	n.DeclareIn("q", 1)
	n.OnQueueStatus = func(q *meta.Queue) {
		if q.Name == "lost" {
			n.Apply(meta.QueueDelete{VHost: "/", Name: "lost"})
		}
	}
	if got := listUnresponsive(t, n); len(got) != 0 {
		t.Errorf("unresponsive = %q, want none", got)
	}
}

func TestUnresponsiveQueuesInvalidArguments(t *testing.T) {
	n := &managementtest.Node{}
	n.Bootstrap()
	for _, s := range []string{"0", "-1", "21", "x", "99999999999999999999"} {
		if _, err := n.Execute(t.Context(), "list_unresponsive_queues", "--queue-timeout="+s); err == nil {
			t.Errorf("--queue-timeout %s: error = %v, want an error", s, err)
		}
	}
	if _, err := n.Execute(t.Context(), "list_unresponsive_queues", "-p nope"); err == nil {
		t.Errorf("unknown vhost: err = %v, want an error", err)
	}
}
