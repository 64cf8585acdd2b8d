package broker

import (
	"strconv"
	"sync/atomic"
	"testing"

	"warren/broker/route"
	"warren/fsm/meta"
	"warren/internal/testwait"
	"warren/mq"
)

// raiseLevel raises the feature level, as a node does periodically.
func (h *testCluster) raiseLevel(t *testing.T) {
	t.Helper()
	n := h.nodes[0]
	if _, err := n.Propose(t.Context(), n.Metadata().RaiseLevel()...); err != nil {
		t.Fatal(err)
	}
}

// awaitLevels waits until the metadata leader, the first node, knows every node's level.
func (h *testCluster) awaitLevels(t *testing.T) {
	t.Helper()
	for _, n := range h.nodes {
		testwait.For(t, "levels", func() bool { return n.isCrashed() || h.nodes[0].Metadata().MinReportedLevel(n.id) > 0 })
	}
}

func TestLevelIsMinimumOfMembers(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		h := buildCluster(t, 3, 1, 0, func(i int, o *Options) {
			if i == 2 {
				o.Level = 1
			}
		})
		h.awaitLevels(t)
		first, old := h.nodes[0], h.nodes[2]
		if ops := first.Metadata().RaiseLevel(); ops != nil {
			t.Fatalf("RaiseLevel with an older member = %v, want nil", ops)
		}
		h.crash(old)
		if ops := first.Metadata().RaiseLevel(); ops != nil {
			t.Fatalf("RaiseLevel with an older member that may return = %v, want nil", ops)
		}
		if _, err := first.Propose(t.Context(), meta.NodeRemove{ID: old.id}); err != nil {
			t.Fatal(err)
		}
		h.raiseLevel(t)
		for _, n := range h.nodes[:2] {
			if got := n.View().Level(); got != meta.LevelNewest {
				t.Errorf("level = %d on node %s, want the newest", got, n.id)
			}
		}
		if ops := first.Metadata().RaiseLevel(); ops != nil {
			t.Errorf("second RaiseLevel = %v, want nil", ops)
		}
		if ops := h.nodes[1].Metadata().RaiseLevel(); ops != nil {
			t.Errorf("RaiseLevel on a follower = %v, want nil", ops)
		}
	})
}

func TestNodeBelowClusterLevelExits(t *testing.T) {
	var fatalCalled atomic.Bool
	h := buildCluster(t, 1, 1, 0, func(_ int, o *Options) { o.Fatal = func(error) { fatalCalled.Store(true) } })
	for _, c := range []struct {
		level int
		want  bool
	}{{meta.LevelNewest, false}, {meta.LevelNewest + 1, true}} {
		if _, err := h.nodes[0].Propose(t.Context(), meta.SettingPut{Name: meta.LevelSetting, Value: strconv.Itoa(c.level)}); err != nil {
			t.Fatal(err)
		}
		if got := fatalCalled.Load(); got != c.want {
			t.Errorf("cluster level %d: Fatal called = %v, want %v", c.level, got, c.want)
		}
	}
}

// The log must contain nothing that an older member cannot read.
func TestDeadLetterTermsRequireFeatureLevel(t *testing.T) {
	h := buildCluster(t, 3, 2, 0, func(i int, o *Options) {
		if i == 2 {
			o.Level = 1
		}
	})
	setUpDeadLettering(t, h, "x-max-length", int32(0))
	h.awaitLevels(t)
	h.raiseLevel(t)
	s := h.nodes[0].open(t)
	s.publishTo(t, "", "q", "m", -1)
	testwait.For(t, "dead letter", func() bool { return s.readyCount(t, "dead") == 1 })
	if version := h.nodes[1].rawState(t, h.nodes[1].View().Queue("/", "dead").Group)[0]; version > 4 {
		t.Errorf("state format version = %d, want at most 4", version)
	}
}

// The first leader's dead letter is delayed until the second leader has sent more dead letters than the
// destination remembers for deduplication. This test runs below meta.LevelHandovers; handover_test.go covers
// the newer protocol.
func TestDeposedLeadersLateDeadLetterDeduplicated(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		h := buildCluster(t, 3, 2, 0, func(_ int, o *Options) { o.Level = meta.LevelHandovers - 1 })
		setUpDeadLettering(t, h)
		h.awaitLevels(t)
		h.raiseLevel(t)
		h.disconnect(h.nodes[0], h.nodes[1])
		s := h.nodes[2].open(t)
		s.publishTo(t, "", "q", "m", -1)
		s.settle(t, mq.Discard, s.mustGet(t, "q"))
		pendingBytes := func() int { pending, _ := h.nodes[0].pendingBytes(2, ""); return pending }
		testwait.For(t, "the dead letter to be pending", func() bool { return pendingBytes() > 0 })
		h.setLeader(1, h.nodes[2])
		testwait.For(t, "the second leader", func() bool {
			leader, _, known := h.nodes[2].Leader(1)
			return known && leader == h.nodes[2].id
		})
		testwait.For(t, "the message to be ready again", func() bool { return s.readyCount(t, "q") == 1 })
		s.settle(t, mq.Discard, s.mustGet(t, "q"))
		testwait.For(t, "the dead letter", func() bool { return s.readyCount(t, "dead") == 1 })
		for range route.DeadLettersRemembered {
			p := &mq.Publish{Content: mq.NewContent("", "q", []byte{0, 0}, 0), ExpirationMs: 0}
			if _, err := s.Publish(t.Context(), p); err != nil {
				t.Fatal(err)
			}
		}
		s.Flush()
		const total = route.DeadLettersRemembered + 1
		testwait.For(t, "the later dead letters", func() bool { return s.readyCount(t, "dead") == total })
		h.reconnect(h.nodes[0], h.nodes[1])
		testwait.For(t, "the result of the late dead letter", func() bool {
			return pendingBytes() == 0
		})
		if n := s.readyCount(t, "dead"); n != total {
			t.Errorf("got %d dead letters, want %d", n, total)
		}
	})
}

func TestHoldKeepsTheLevelUntilItsRelease(t *testing.T) {
	const old, newest = meta.LevelNewest - 2, meta.LevelNewest
	for name, c := range map[string]struct {
		configured bool
		ops        []meta.Op
		want       int
	}{
		"command":           {false, []meta.Op{meta.SetLevel(old), meta.HoldLevel()}, old},
		"released command":  {false, []meta.Op{meta.SetLevel(old), meta.HoldLevel(), meta.ReleaseLevel(old)}, newest},
		"key of a follower": {true, []meta.Op{meta.SetLevel(old)}, old},
		"released key":      {true, []meta.Op{meta.SetLevel(old), meta.ReleaseLevel(newest)}, newest},
		"key after the release of an earlier upgrade": {true, []meta.Op{meta.SetLevel(old), meta.ReleaseLevel(old)}, old},
		"key in a new cluster":                        {true, []meta.Op{meta.SetLevel(1)}, newest},
	} {
		t.Run(name, func(t *testing.T) {
			runSimulated(t, func(t *testing.T) {
				h := buildCluster(t, 3, 1, 0, func(i int, o *Options) { o.HoldsLevel = c.configured && i == 2 })
				h.awaitLevels(t)
				leader := h.nodes[0]
				if _, err := leader.Propose(t.Context(), c.ops...); err != nil {
					t.Fatal(err)
				}
				if leader.Metadata().RaiseLevel() != nil {
					h.raiseLevel(t)
				}
				if got := leader.View().Level(); got != c.want {
					t.Errorf("the level is %d, want %d", got, c.want)
				}
			})
		})
	}
}
