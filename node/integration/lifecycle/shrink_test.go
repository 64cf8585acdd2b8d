package lifecycle

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"warren/cluster/rpc"
	"warren/fsm/meta"
	"warren/internal/remote"
	"warren/mq"
	"warren/node"
	"warren/node/groups"
	"warren/node/membership"
	"warren/node/nodetest"
	"warren/node/peers"
	"warren/node/settings"
)

// allNodes selects every node in startThreeWithLaggingNode.
const allNodes = "*"

// startThreeWithLaggingNode starts three nodes that vote in every group. The first node leads the queue
// group. The node whose ID is stored in laggingID reports an applied index of 0, and so appears to lag in the
// queue group. It does not appear to lag in the metadata group, whose log is still short.
func startThreeWithLaggingNode(t *testing.T) (nodes []*nodetest.Node, laggingID *atomic.Value) {
	t.Helper()
	laggingID = new(atomic.Value)
	startNode := func(cfg settings.Config) *nodetest.Node {
		cfg.Groups, cfg.MoveReplicasAfter = 1, time.Hour
		return nodetest.StartWith(t, cfg, func(n *node.Parts) {
			groups.AppliedCall.Handle(n.Cluster, func(ctx context.Context, from string, gid uint64) (uint64, error) {
				if id := laggingID.Load(); id == n.Cluster.ID() || id == allNodes {
					return 0, nil
				}
				return n.Groups.OnApplied(ctx, from, gid)
			})
		}).AwaitReady()
	}
	one := startNode(nodetest.SingleNodeConfig(t, "one"))
	nodes = []*nodetest.Node{one, startNode(nodetest.JoinConfig(t, "two", one)), startNode(nodetest.JoinConfig(t, "three", one))}
	nodetest.Await(t, "three nodes to become voters", func() bool {
		return len(nodetest.Voters(t, nodes, groups.Metadata)) == 3 && len(nodetest.Voters(t, nodes, 1)) == 3
	})
	slices.SortStableFunc(nodes, func(a, b *nodetest.Node) int { return countLedGroups(b) - countLedGroups(a) })
	ch := nodes[0].Channel()
	nodetest.Declare(t, ch, "q")
	for range 2 * groups.CatchUpEntries {
		nodetest.Publish(t, ch, "q", "x")
	}
	return nodes, laggingID
}

func TestShrinkWaitsForOthersToCatchUp(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		nodes, laggingID := startThreeWithLaggingNode(t)
		leader, leavingNode := nodes[0], nodes[2]
		laggingID.Store(nodes[1].Cluster.ID())
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		if err := leader.Members.Shrink(ctx, leavingNode.Config.Name); err == nil || !strings.Contains(err.Error(), "1 of the 2 other nodes have caught up") {
			t.Errorf("Shrink() while a remaining node lags = %v, want an error that it has not caught up", err)
		}
		if rec := leader.Broker.View().Group(1); slices.Contains(rec.Replicas, mq.NodeID(leavingNode.Cluster.ID())) {
			t.Error("the node's replica was not reassigned")
		}
		if !slices.Contains(nodetest.Voters(t, nodes, 1), leavingNode.Cluster.ID()) {
			t.Fatal("the node lost its vote while one of the others is behind")
		}
		laggingID.Store("")
		if err := leader.Members.Shrink(t.Context(), leavingNode.Config.Name); err != nil {
			t.Error(err)
		}
		if slices.Contains(nodetest.Voters(t, nodes[:2], groups.Metadata), leavingNode.Cluster.ID()) {
			t.Error("the command has ended, but the node still votes on the metadata")
		}
		<-leavingNode.RunErr // it was removed
		close(leavingNode.RunErr)
	})
}

// The metadata records a removal before the metadata group removes the voter. Until then, the others may need
// its vote.
func TestForgottenNodeNotExpelledWhileVoter(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		nodes, laggingID := startThreeWithLaggingNode(t)
		ch := nodes[0].Channel()
		for i := range 2 * groups.CatchUpEntries {
			nodetest.Declare(t, ch, fmt.Sprint("q", i))
		}
		remainingNode, leavingNode := nodes[0], nodes[2]
		laggingID.Store(allNodes) // so that no leader removes the voter
		if err := remainingNode.Broker.Operator().ForgetNode(t.Context(), mq.NodeID(leavingNode.Cluster.ID())); err != nil {
			t.Fatal(err)
		}
		if expelled, err := remote.JSON[struct{}, bool](peers.Expelled).Send(t.Context(), rpc.To(leavingNode.Cluster, remainingNode.Cluster.ID()), struct{}{}); expelled || err != nil {
			t.Errorf("expelled = %v, %v; want false", expelled, err)
		}
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
		defer cancel()
		if err := remainingNode.Members.Shrink(ctx, leavingNode.Config.Name); err == nil || !strings.Contains(err.Error(), "keep it running") {
			t.Errorf("second Shrink() = %v, want the advice to keep the node running", err)
		}
		laggingID.Store("")
		if err := <-leavingNode.RunErr; !errors.Is(err, membership.ErrExpelled) {
			t.Errorf("the node exited with %v, want ErrExpelled", err)
		}
		close(leavingNode.RunErr)
	})
}

// A leaving node can lose its vote at any time. Each of the other two nodes is then needed for a majority.
func TestCriticalIgnoresLeavingNode(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		nodes := startThreeWithFailingLogFS(t)
		nodetest.Await(t, "the first node to be non-critical", func() bool { return len(criticalGroups(nodes[0])) == 0 })
		if err := nodes[0].Groups.Propose(t.Context(), meta.BeginLeave(mq.NodeID(nodes[2].Cluster.ID()))...); err != nil {
			t.Fatal(err)
		}
		if got := criticalGroups(nodes[0]); !slices.Equal(got, []uint64{0, 1}) {
			t.Errorf("critical for the groups %v, want both", got)
		}
	})
}

func TestShrinkSucceedsIfAnotherCommandRemovesTheNode(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		nodes, laggingID := startThreeWithLaggingNode(t)
		leader, leavingNode := nodes[0], nodes[2]
		laggingID.Store(nodes[1].Cluster.ID()) // so that Shrink waits
		shrinkErr := make(chan error, 1)
		go func() { shrinkErr <- leader.Members.Shrink(t.Context(), leavingNode.Config.Name) }()
		nodetest.Await(t, "the node to be leaving", func() bool { return leader.Broker.View().IsLeaving(mq.NodeID(leavingNode.Cluster.ID())) })
		leavingNode.Stop()
		nodetest.Await(t, "the leaving node to be forgotten", func() bool { return leader.Members.ForgetNode(t.Context(), leavingNode.Config.Name) == nil })
		if err := <-shrinkErr; err != nil {
			t.Error(err)
		}
	})
}
