package integration

import (
	"context"
	"net/http"
	"slices"
	"sync"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"warren/internal/longtest"
	"warren/management/api"
	"warren/test/harness/fault"
	"warren/test/sim/linktest"
)

// withShovel runs a shovel on a cluster of three nodes. Both of its queues are in another cluster,
// so they stay available, and each running copy of the shovel is a consumer there.
func withShovel(t *testing.T, test func(t *testing.T, home, peer *linktest.Cluster)) {
	linktest.Run(t, []int{3, 1}, func(t *testing.T, c []*linktest.Cluster) {
		c[0].SetParameter("shovel", "s", linktest.Object{"src-uri": c[1].URIs(), "src-queue": "in", "dest-uri": c[1].URIs(), "dest-queue": "out"})
		test(t, c[0], c[1])
	})
}

// awaitOwner waits until the shovel runs, and returns the index of its node. It directs later requests to
// another node.
func awaitOwner(home *linktest.Cluster) (index int) {
	owner := home.NodeNamed(home.AwaitShovel("s", "running")["node"].(string))
	for home.Node(index) != owner {
		index++
	}
	home.Via = index + 1
	return index
}

// countRunners samples the number of running copies of the shovel. stop returns the successive distinct
// counts.
func countRunners(t *testing.T, peer *linktest.Cluster) (stop func() []int) {
	conn, counts := peer.Connect(), []int{}
	ctx, cancel := context.WithCancel(t.Context())
	var sampling sync.WaitGroup
	sampling.Go(func() {
		ch, err := conn.Channel()
		for q := (amqp091.Queue{}); err == nil; <-time.After(100 * time.Millisecond) {
			isLastSample := ctx.Err() != nil
			q, err = ch.QueueDeclarePassive("in", true, false, false, false, nil)
			counts = append(counts, q.Consumers)
			if isLastSample {
				return
			}
		}
		t.Error(err)
	})
	return func() []int {
		cancel()
		sampling.Wait()
		conn.Close()
		return slices.Compact(counts)
	}
}

func TestLinkHasSingleRunnerUnderFaults(t *testing.T) {
	withShovel(t, func(t *testing.T, home, peer *linktest.Cluster) {
		kinds := []fault.Kind{fault.Isolate}
		mayKeepOwner := map[fault.Kind]bool{fault.IsolateAll: true, fault.KillAll: true, fault.Recover: true}
		if longtest.Enabled() {
			kinds = append(kinds, fault.IsolateInbound, fault.IsolateOutbound, fault.Drain, fault.Restart, fault.IsolateAll, fault.KillAll, fault.Recover)
		}
		for _, kind := range kinds {
			owner := awaitOwner(home)
			stop := countRunners(t, peer)
			home.Inject(fault.Fault{Kind: kind, Node: owner, Lasts: 20 * time.Second})
			if err := home.Heal(); err != nil {
				t.Fatal(err)
			}
			newOwner := awaitOwner(home)
			if counts := stop(); slices.Max(counts) != 1 || newOwner == owner && !mayKeepOwner[kind] {
				t.Errorf("%s: the link moved from node %d to node %d, and the number of running copies was %v", kind, owner, newOwner, counts)
			}
			peer.Publish("", "in", string(kind))
			if got := linktest.Bodies(peer.Drain("out", 1)); !slices.Equal(got, []string{string(kind)}) {
				t.Errorf("%s: the destination received %q", kind, got)
			}
		}
	})
}

func TestLinkFailoverTimeAfterMetadataLeaderKilled(t *testing.T) {
	withShovel(t, func(t *testing.T, home, peer *linktest.Cluster) {
		owner := awaitOwner(home)
		restart := home.Kill(home.Node(owner + 2)) // so that the drained node can transfer the metadata leadership only to the owner
		<-time.After(2 * time.Second)
		home.Inject(fault.Fault{Kind: fault.Drain, Node: owner + 1, Lasts: time.Second})
		restart()
		if err := home.Heal(); err != nil {
			t.Fatal(err)
		}
		var status api.Status
		home.Do(http.MethodGet, "/api/warren/status", nil, &status)
		leader := slices.IndexFunc(status.Members, func(m api.Member) bool { return m.ID == status.Groups[0].Leader })
		if name := status.Members[leader].Name; home.NodeNamed(name) != home.Node(owner) {
			t.Fatalf("%s leads the metadata, but does not run the link", name)
		}

		killedAt := time.Now()
		defer home.Kill(home.Node(owner))()
		peer.Publish("", "in", "m")
		peer.Drain("out", 1)
		took := time.Since(killedAt)
		t.Logf("the message took %v", took)
		if took > 3*time.Second {
			t.Fail()
		}
	})
}
