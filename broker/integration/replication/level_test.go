package replication

import (
	"strconv"
	"sync/atomic"
	"testing"

	"warren/broker"
	"warren/broker/brokertest"
	"warren/broker/route"
	"warren/fsm/meta"
	"warren/internal/testwait"
	"warren/mq"
)

func TestLevelIsMinimumOfMembers(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.BuildCluster(t, 3, 1, 0, func(i int, o *broker.Options) {
			if i == 2 {
				o.Level = 1
			}
		})
		h.AwaitLevels(t)
		first, old := h.Nodes[0], h.Nodes[2]
		if ops := first.Metadata().RaiseLevel(); ops != nil {
			t.Fatalf("RaiseLevel with an older member = %v, want nil", ops)
		}
		h.Crash(old)
		if ops := first.Metadata().RaiseLevel(); ops != nil {
			t.Fatalf("RaiseLevel with an older member that may return = %v, want nil", ops)
		}
		if _, err := first.Propose(t.Context(), meta.NodeRemove{ID: old.ID}); err != nil {
			t.Fatal(err)
		}
		h.RaiseLevel(t)
		for _, n := range h.Nodes[:2] {
			if got := n.View().Level(); got != meta.LevelNewest {
				t.Errorf("level = %d on node %s, want the newest", got, n.ID)
			}
		}
		if ops := first.Metadata().RaiseLevel(); ops != nil {
			t.Errorf("second RaiseLevel = %v, want nil", ops)
		}
		if ops := h.Nodes[1].Metadata().RaiseLevel(); ops != nil {
			t.Errorf("RaiseLevel on a follower = %v, want nil", ops)
		}
	})
}

func TestNodeBelowClusterLevelExits(t *testing.T) {
	var fatalCalled atomic.Bool
	h := brokertest.BuildCluster(t, 1, 1, 0, func(_ int, o *broker.Options) { o.Fatal = func(error) { fatalCalled.Store(true) } })
	for _, c := range []struct {
		level int
		want  bool
	}{{meta.LevelNewest, false}, {meta.LevelNewest + 1, true}} {
		if _, err := h.Nodes[0].Propose(t.Context(), meta.SettingPut{Name: meta.LevelSetting, Value: strconv.Itoa(c.level)}); err != nil {
			t.Fatal(err)
		}
		if got := fatalCalled.Load(); got != c.want {
			t.Errorf("cluster level %d: Fatal called = %v, want %v", c.level, got, c.want)
		}
	}
}

// The log must contain nothing that an older member cannot read.
func TestDeadLetterTermsRequireFeatureLevel(t *testing.T) {
	h := brokertest.BuildCluster(t, 3, 2, 0, func(i int, o *broker.Options) {
		if i == 2 {
			o.Level = 1
		}
	})
	brokertest.SetUpDeadLettering(t, h, "x-max-length", int32(0))
	h.AwaitLevels(t)
	h.RaiseLevel(t)
	s := h.Nodes[0].Connect(t)
	s.PublishTo(t, "", "q", "m", -1)
	testwait.For(t, "dead letter", func() bool { return s.ReadyCount(t, "dead") == 1 })
	if version := h.Nodes[1].RawState(t, h.Nodes[1].View().Queue("/", "dead").Group)[0]; version > 4 {
		t.Errorf("state format version = %d, want at most 4", version)
	}
}

// The first leader's dead letter is delayed until the second leader has sent more dead letters than the
// destination remembers for deduplication. This test runs below meta.LevelHandovers; package transfer covers
// the newer protocol.
func TestDeposedLeadersLateDeadLetterDeduplicated(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.BuildCluster(t, 3, 2, 0, func(_ int, o *broker.Options) { o.Level = meta.LevelHandovers - 1 })
		brokertest.SetUpDeadLettering(t, h)
		h.AwaitLevels(t)
		h.RaiseLevel(t)
		h.Disconnect(h.Nodes[0], h.Nodes[1])
		s := h.Nodes[2].Connect(t)
		s.PublishTo(t, "", "q", "m", -1)
		s.MustSettle(t, mq.Discard, s.MustGet(t, "q"))
		pendingBytes := func() int { pending, _ := h.Nodes[0].PendingBytes(2, ""); return pending }
		testwait.For(t, "the dead letter to be pending", func() bool { return pendingBytes() > 0 })
		h.SetLeader(1, h.Nodes[2])
		testwait.For(t, "the second leader", func() bool {
			leader, _, known := h.Nodes[2].Leader(1)
			return known && leader == h.Nodes[2].ID
		})
		testwait.For(t, "the message to be ready again", func() bool { return s.ReadyCount(t, "q") == 1 })
		s.MustSettle(t, mq.Discard, s.MustGet(t, "q"))
		testwait.For(t, "the dead letter", func() bool { return s.ReadyCount(t, "dead") == 1 })
		for range route.DeadLettersRemembered {
			p := &mq.Publish{Content: mq.NewContent("", "q", []byte{0, 0}, 0), ExpirationMs: 0}
			if _, err := s.Publish(t.Context(), p); err != nil {
				t.Fatal(err)
			}
		}
		s.Flush()
		const total = route.DeadLettersRemembered + 1
		testwait.For(t, "the later dead letters", func() bool { return s.ReadyCount(t, "dead") == total })
		h.Reconnect(h.Nodes[0], h.Nodes[1])
		testwait.For(t, "the result of the late dead letter", func() bool {
			return pendingBytes() == 0
		})
		if n := s.ReadyCount(t, "dead"); n != total {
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
			brokertest.RunSimulated(t, func(t *testing.T) {
				h := brokertest.BuildCluster(t, 3, 1, 0, func(i int, o *broker.Options) { o.HoldsLevel = c.configured && i == 2 })
				h.AwaitLevels(t)
				leader := h.Nodes[0]
				if _, err := leader.Propose(t.Context(), c.ops...); err != nil {
					t.Fatal(err)
				}
				if leader.Metadata().RaiseLevel() != nil {
					h.RaiseLevel(t)
				}
				if got := leader.View().Level(); got != c.want {
					t.Errorf("the level is %d, want %d", got, c.want)
				}
			})
		})
	}
}
