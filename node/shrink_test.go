package node

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"warren/fsm/meta"
	"warren/mq"
	"warren/node/groups"
	"warren/node/membership"
	"warren/node/peers"
)

// allNodes selects every node in startThreeWithLaggingNode.
const allNodes = "*"

// startThreeWithLaggingNode starts three nodes that vote in every group. The first node leads the queue
// group. The node whose ID is stored in laggingID reports an applied index of 0, and so appears to lag in the
// queue group. It does not appear to lag in the metadata group, whose log is still short.
func startThreeWithLaggingNode(t *testing.T) (nodes []*testNode, laggingID *atomic.Value) {
	t.Helper()
	laggingID = new(atomic.Value)
	startNode := func(cfg Config) *testNode {
		cfg.Groups, cfg.MoveReplicasAfter = 1, time.Hour
		return startWith(t, cfg, func(n *Node) {
			n.cluster.OnCall(peers.Applied, func(ctx context.Context, from string, req []byte) ([]byte, error) {
				if id := laggingID.Load(); id == n.cluster.ID() || id == allNodes {
					return make([]byte, 8), nil
				}
				return n.groups.OnApplied(ctx, from, req)
			})
		}).awaitReady()
	}
	one := startNode(singleNodeConfig(t, "one"))
	nodes = []*testNode{one, startNode(joinConfig(t, "two", one)), startNode(joinConfig(t, "three", one))}
	await(t, "three nodes to become voters", func() bool {
		return len(voters(t, nodes, groups.Metadata)) == 3 && len(voters(t, nodes, 1)) == 3
	})
	slices.SortStableFunc(nodes, func(a, b *testNode) int { return countLedGroups(b) - countLedGroups(a) })
	ch := nodes[0].channel()
	declare(t, ch, "q")
	for range 2 * groups.CatchUpEntries {
		publish(t, ch, "q", "x")
	}
	return nodes, laggingID
}

func TestShrinkWaitsForOthersToCatchUp(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		nodes, laggingID := startThreeWithLaggingNode(t)
		leader, leavingNode := nodes[0], nodes[2]
		laggingID.Store(nodes[1].cluster.ID())
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		if err := leader.members.Shrink(ctx, leavingNode.cfg.Name); err == nil || !strings.Contains(err.Error(), "1 of the 2 other nodes have caught up") {
			t.Errorf("Shrink() while a remaining node lags = %v, want an error that it has not caught up", err)
		}
		if rec := leader.broker.View().Group(1); slices.Contains(rec.Replicas, mq.NodeID(leavingNode.cluster.ID())) {
			t.Error("the node's replica was not reassigned")
		}
		if !slices.Contains(voters(t, nodes, 1), leavingNode.cluster.ID()) {
			t.Fatal("the node lost its vote while one of the others is behind")
		}
		laggingID.Store("")
		if err := leader.members.Shrink(t.Context(), leavingNode.cfg.Name); err != nil {
			t.Error(err)
		}
		if slices.Contains(voters(t, nodes[:2], groups.Metadata), leavingNode.cluster.ID()) {
			t.Error("the command has ended, but the node still votes on the metadata")
		}
		<-leavingNode.runErr // it was removed
		close(leavingNode.runErr)
	})
}

// The metadata records a removal before the metadata group removes the voter. Until then, the others may need
// its vote.
func TestForgottenNodeNotExpelledWhileVoter(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		nodes, laggingID := startThreeWithLaggingNode(t)
		ch := nodes[0].channel()
		for i := range 2 * groups.CatchUpEntries {
			declare(t, ch, fmt.Sprint("q", i))
		}
		remainingNode, leavingNode := nodes[0], nodes[2]
		laggingID.Store(allNodes) // so that no leader removes the voter
		if err := remainingNode.broker.Operator().ForgetNode(t.Context(), mq.NodeID(leavingNode.cluster.ID())); err != nil {
			t.Fatal(err)
		}
		if expelled, err := peers.Call[struct{}, bool](peers.Expelled).Send(t.Context(), leavingNode.cluster, remainingNode.cluster.ID(), struct{}{}); expelled || err != nil {
			t.Errorf("expelled = %v, %v; want false", expelled, err)
		}
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
		defer cancel()
		if err := remainingNode.members.Shrink(ctx, leavingNode.cfg.Name); err == nil || !strings.Contains(err.Error(), "keep it running") {
			t.Errorf("second Shrink() = %v, want the advice to keep the node running", err)
		}
		laggingID.Store("")
		if err := <-leavingNode.runErr; !errors.Is(err, membership.ErrExpelled) {
			t.Errorf("the node exited with %v, want ErrExpelled", err)
		}
		close(leavingNode.runErr)
	})
}

// A leaving node can lose its vote at any time. Each of the other two nodes is then needed for a majority.
func TestCriticalIgnoresLeavingNode(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		nodes := startThreeWithFailingLogFS(t)
		await(t, "the first node to be non-critical", func() bool { return len(nodes[0].criticalGroups()) == 0 })
		if err := nodes[0].groups.Propose(t.Context(), meta.BeginLeave(mq.NodeID(nodes[2].cluster.ID()))...); err != nil {
			t.Fatal(err)
		}
		if got := nodes[0].criticalGroups(); !slices.Equal(got, []uint64{0, 1}) {
			t.Errorf("critical for the groups %v, want both", got)
		}
	})
}

func TestShrinkSucceedsIfAnotherCommandRemovesTheNode(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		nodes, laggingID := startThreeWithLaggingNode(t)
		leader, leavingNode := nodes[0], nodes[2]
		laggingID.Store(nodes[1].cluster.ID()) // so that Shrink waits
		shrinkErr := make(chan error, 1)
		go func() { shrinkErr <- leader.members.Shrink(t.Context(), leavingNode.cfg.Name) }()
		await(t, "the node to be leaving", func() bool { return leader.broker.View().IsLeaving(mq.NodeID(leavingNode.cluster.ID())) })
		leavingNode.stop()
		await(t, "the leaving node to be forgotten", func() bool { return leader.members.ForgetNode(t.Context(), leavingNode.cfg.Name) == nil })
		if err := <-shrinkErr; err != nil {
			t.Error(err)
		}
	})
}
