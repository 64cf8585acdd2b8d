package integration

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"sync/atomic"
	"testing"
	"time"

	"warren/node/settings"
	"warren/test/sim/cluster"
	"warren/test/sim/linktest"
	"warren/test/sim/network"
)

// The two upstreams are different nodes of one cluster, so their links use the same queue.
func TestUpstreamAddressChangeKeepsBacklog(t *testing.T) {
	linktest.Run(t, []int{2, 1}, func(t *testing.T, c []*linktest.Cluster) {
		up, down := c[0], c[1]
		bindOutQueue(down, "k")
		down.SetParameter("federation-upstream", "old", object{"uri": up.URIs()[0]})
		down.SetParameter("federation-upstream", "new", object{"uri": up.URIs()[1]})
		down.SetPolicy("federate", "^x$", "all", object{"federation-upstream": "old"})
		down.AwaitFederation(1)
		down.SetPolicy("full", "^out$", "queues", object{"max-length": 1, "overflow": "reject-publish"})
		up.Publish("x", "k", linktest.Numbered(10)...)
		down.SetPolicy("federate", "^x$", "all", object{"federation-upstream": "new"})
		<-time.After(5 * time.Second)
		down.Do(http.MethodDelete, "/api/policies/%2F/full", nil, nil)
		expectEachOnce(t, down, 10)
	})
}

func TestUpstreamClusterChangeDeletesQueue(t *testing.T) {
	linktest.Run(t, []int{1, 1, 1}, func(t *testing.T, c []*linktest.Cluster) {
		oldUpstream, newUpstream, down := c[0], c[1], c[2]
		bindOutQueue(down, "k")
		federate(down, oldUpstream, object{})
		down.AwaitFederation(1)
		down.SetParameter("federation-upstream", "next", object{"uri": newUpstream.URIs()})
		down.ClearParameter("federation-upstream", "up")
		oldUpstream.AwaitReady("federation: x -> "+clusterName(down), -1)
	})
}

// Both links replace the same relay exchanges. The test varies the delay between the two links.
func TestTwoLinksToSameUpstreamLoseNothing(t *testing.T) {
	linktest.Run(t, []int{1, 1}, func(t *testing.T, c []*linktest.Cluster) {
		up, down := c[0], c[1]
		bindOutQueue(down, "k")
		federate(down, up, object{})
		down.AwaitFederation(1)
		down.Impair(up.Cluster, network.Impairment{Latency: 50 * time.Millisecond})
		count := publishWhile(t, up, 200*time.Millisecond, func() {
			for i := range 6 {
				for _, name := range []string{"up", "twin"} {
					down.SetParameter("federation-upstream", name, object{"uri": up.URIs(), "consumer-tag": fmt.Sprint(i)})
					<-time.After(time.Duration(i) * 150 * time.Millisecond)
				}
				<-time.After(6 * time.Second)
			}
		})
		seen := map[string]bool{}
		for _, body := range linktest.Bodies(down.Drain("out", count)) {
			seen[body] = true
		}
		if len(seen) != count {
			t.Errorf("%d of %d messages arrived", len(seen), count)
		}
	})
}

func TestLinkRunsAfterQueueArgumentsChange(t *testing.T) {
	linktest.Run(t, []int{1, 1}, func(t *testing.T, c []*linktest.Cluster) {
		up, down := c[0], c[1]
		bindOutQueue(down, "k")
		federate(down, up, object{})
		down.AwaitFederation(1)
		federate(down, up, object{"expires": 3600000, "message-ttl": 3600000, "queue-type": "quorum"})
		<-time.After(5 * time.Second)
		up.Publish("x", "k", "m")
		down.AwaitReady("out", 1)
	})
}

// The refused binding leaves an incomplete relay exchange A next to the complete relay B. The renamed
// upstream's link starts without saved state.
func TestRenamedUpstreamKeepsCompleteRelay(t *testing.T) {
	linktest.Run(t, []int{1, 1}, func(t *testing.T, c []*linktest.Cluster) {
		const key, invalidKey = "a.longer.key", "#.#.#"
		up, down := c[0], c[1]
		up.DeclareExchange("x", "topic")
		down.DeclareExchange("x", "direct")
		down.DeclareQueue("out", nil)
		down.Bind("out", key, "x")
		federate(down, up, object{})
		down.AwaitFederation(1)
		down.Bind("out", invalidKey, "x")
		<-time.After(2 * time.Second)
		down.SetParameter("federation-upstream", "renamed", object{"uri": up.URIs()})
		down.ClearParameter("federation-upstream", "up")
		<-time.After(2 * time.Second)
		up.Publish("x", key, "m")
		if got := up.Ready("federation: x -> " + clusterName(down)); got != 1 {
			t.Errorf("%d messages wait at the upstream, want 1", got)
		}
	})
}

// slowNetwork delays each dial of one address.
type slowNetwork struct {
	*network.Host
	address *atomic.Value
}

func (n slowNetwork) Dial(ctx context.Context, address string) (net.Conn, error) {
	if n.address.Load() == address {
		<-time.After(5 * time.Second)
	}
	return n.Host.Dial(ctx, address)
}

// A new link is defined, and starts to run, while the removal of the former link is still connecting.
func TestSlowRemovalKeepsSuccessorQueue(t *testing.T) {
	var slowAddress atomic.Value
	configure := func(_ int, cfg *settings.Config) {
		cfg.Network = slowNetwork{cfg.Network.(*network.Host), &slowAddress}
	}
	linktest.RunWith(t, []int{2, 1}, configure, func(t *testing.T, c []*linktest.Cluster) {
		up, down := c[0], c[1]
		bindOutQueue(down, "k")
		down.SetParameter("federation-upstream", "old", object{"uri": up.URIs()[0]})
		down.SetParameter("federation-upstream", "new", object{"uri": up.URIs()[1]})
		down.SetPolicy("old", "^x$", "all", object{"federation-upstream": "old"})
		down.AwaitFederation(1)
		down.SetPolicy("full", "^out$", "queues", object{"max-length": 1, "overflow": "reject-publish"})
		slowAddress.Store(cluster.AMQPAddress(up.Node(0)))
		down.Do(http.MethodDelete, "/api/policies/%2F/old", nil, nil)
		<-time.After(time.Second)
		down.SetPolicy("new", "^x$", "all", object{"federation-upstream": "new"})
		down.AwaitFederation(1)
		up.Publish("x", "k", linktest.Numbered(10)...)
		<-time.After(10 * time.Second)
		down.Do(http.MethodDelete, "/api/policies/%2F/full", nil, nil)
		expectEachOnce(t, down, 10)
	})
}
