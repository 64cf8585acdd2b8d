package replication

import (
	"strconv"
	"sync/atomic"
	"testing"

	"warren/broker"
	"warren/broker/brokertest"
	"warren/fsm/meta"
)

func TestLevelIsMinimumOfMembers(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.BuildCluster(t, 3, 1, 0, func(i int, o *broker.Options) {
			if i == 2 {
				o.Level = meta.LevelOldest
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

func TestHoldKeepsTheLevelUntilItsRelease(t *testing.T) {
	const old, newest = meta.LevelOldest, meta.LevelNewest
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
