package cluster

import (
	"bytes"
	"context"
	"slices"
	"testing"
	"time"

	"warren/cluster/clustertest"
	"warren/cluster/identity"
	"warren/cluster/rpc"
)

// Frames, calls and entries between two nodes with a broken link are relayed by the third, and go directly
// again once the link is stable.
func TestBrokenLinkIsRelayed(t *testing.T) {
	for _, c := range []struct {
		name   string
		state  linkState
		secret []byte
	}{
		{"silent", linkBlackhole, nil},
		{"refused", linkReject, nil},
		{"silent, with a secret", linkBlackhole, clustertest.SecretA},
	} {
		t.Run(c.name, func(t *testing.T) {
			runSimulated(t, func(t testing.TB) {
				nodes, links := startThreeWithFaultyLinks(t, func(cfg *Config) { cfg.Secret = c.secret })
				a, b, third := nodes[0], nodes[1], nodes[2]
				groups, machines := openGroups(t, nodes, 1)
				commitEntries(t, groups[waitForLeader(t, nodes, groups, 0)][0], 10)

				links.setState(a, b, c.state)
				begin := time.Now()
				waitFrameDelivered(t, a, b)
				waitFrameDelivered(t, b, a)
				t.Logf("frames go both ways after %s", time.Since(begin))
				waitCallSucceeds(t, a, b)
				waitCallSucceeds(t, b, a)
				t.Logf("calls succeed after %s", time.Since(begin))
				commitEntries(t, groups[waitForLeader(t, nodes, groups, 0)][0], 10)
				clustertest.Eventually(t, "all replicas have the entries", func() bool {
					return appliedCount(machines[a][0]) == 20 && appliedCount(machines[b][0]) == 20 && appliedCount(machines[third][0]) == 20
				})
				t.Logf("all replicas have the entries after %s", time.Since(begin))
				if a.Stats().Relayed+b.Stats().Relayed == 0 || third.Stats().Relaying == 0 {
					t.Errorf("relayed connections = %d and %d, the third node relays %d", a.Stats().Relayed, b.Stats().Relayed, third.Stats().Relaying)
				}

				links.setState(a, b, linkUp)
				clustertest.Eventually(t, "all connections are direct again", func() bool {
					return a.Stats().Relayed+b.Stats().Relayed+third.Stats().Relaying == 0
				})
				waitConnected(t, nodes)
				waitFrameDelivered(t, a, b)
				waitFrameDelivered(t, b, a)
			})
		})
	}
}

// waitFrameDelivered waits until a newly sent frame arrives.
func waitFrameDelivered(t testing.TB, from, to *node) {
	t.Helper()
	text := []byte(identity.NewID())
	clustertest.Eventually(t, "a frame from "+from.id+" to "+to.id, func() bool {
		from.Send(to.id, slices.Clone(text))
		to.rec.mu.Lock()
		defer to.rec.mu.Unlock()
		return slices.ContainsFunc(to.rec.frames[from.id], func(f []byte) bool { return bytes.Equal(f, text) })
	})
}

func waitCallSucceeds(t testing.TB, from, to *node) {
	t.Helper()
	clustertest.Eventually(t, "a call from "+from.id+" to "+to.id, func() bool {
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		_, err := from.Call(ctx, to.id, rpc.KindAddresses.Number(), nil)
		return err == nil
	})
}
