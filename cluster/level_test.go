package cluster

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"warren/cluster/clustertest"
	"warren/cluster/identity"
	"warren/cluster/member"
)

// A node without Levels has the handshake of the last release.
var testLevels = identity.Levels{Oldest: 40, Newest: 41}

func withTestLevels(cfg *Config) { cfg.Levels = testLevels }

// withOlderData makes a data directory look as if an older release had used it.
func withOlderData(t testing.TB) func(*Config) {
	return func(cfg *Config) {
		clustertest.Must(t, os.MkdirAll(filepath.Join(cfg.DataDir, identity.GroupsDir), 0o750))
		withTestLevels(cfg)
	}
}

func TestLastReleaseConnectsUntilTheLevelRises(t *testing.T) {
	runSimulated(t, func(t testing.TB) {
		l := newLAN(t)
		nodes := l.startJoinedCluster(2, Access{})

		nodes[0] = l.restart(nodes[0], withTestLevels)
		waitConnected(t, nodes)
	})
}

func TestNodesOfThisBuildConnectAtDifferentLevels(t *testing.T) {
	for _, raised := range []int{0, 1} { // the node with the lower ID dials
		runSimulated(t, func(t testing.TB) {
			l := newLAN(t)
			nodes := l.startJoinedCluster(2, Access{})

			nodes[1-raised] = l.restart(nodes[1-raised], withTestLevels)
			nodes[raised] = l.restart(nodes[raised], withOlderData(t))
			waitConnected(t, nodes)
		})
	}
}

func TestOlderMemberIsKeptOutOfMigratedData(t *testing.T) {
	for _, migrated := range []int{0, 1} { // the node with the lower ID dials
		runSimulated(t, func(t testing.TB) {
			l := newLAN(t)
			nodes := l.startJoinedCluster(2, Access{})
			nodes[migrated].stop(t)
			cfg := nodes[migrated].cfg
			withOlderData(t)(&cfg)

			n, log := l.start(cfg)
			clustertest.Eventually(t, "the refusal", func() bool { return log.Has("too old for this node's data") })
			if peers := n.Peers(); len(peers) > 0 {
				t.Errorf("the node is connected to %v", peers)
			}
		})
	}
}

func TestFindOlderDataListsOnlyRunningOlderMembers(t *testing.T) {
	runSimulated(t, func(t testing.TB) {
		l := newLAN(t)
		nodes := l.startJoinedCluster(4, Access{})
		older := nodes[1]
		l.restart(nodes[2], withOlderData(t)).waitFormed(t)
		nodes[3].stop(t)

		nodes[0].stop(t)
		cfg := nodes[0].cfg
		withOlderData(t)(&cfg)
		found, err := FindOlderData(t.Context(), cfg)
		clustertest.Must(t, err)

		if want := []string{older.Advertised()}; !slices.Equal(found.RunningMembers, want) {
			t.Errorf("got %v, want %v", found.RunningMembers, want)
		}
	})
}

func TestReplaceJoinsNoClusterThatTheCheckRefuses(t *testing.T) {
	runSimulated(t, func(t testing.TB) {
		l := newLAN(t)
		target := l.startJoinedCluster(1, Access{AdmitAnyHost: true})[0]
		alone, _ := l.start(l.config(2))
		alone.waitFormed(t)
		alone.stop(t)

		cfg := alone.cfg
		refusal := &member.Refusal{Why: "it is too old"}
		cfg.CheckPeers = func(_ context.Context, _ *Cluster, running []member.Member) error {
			if len(running) > 1 {
				return refusal
			}
			return nil
		}
		_, err := Replace(t.Context(), cfg, Replacement{Old: alone.id, Join: target.Advertised(), JoinTimeout: time.Minute}, clustertest.Log(t))

		if !errors.Is(err, refusal) || !errors.Is(err, identity.ErrNotReplaced) {
			t.Errorf("got %v", err)
		}
	})
}
