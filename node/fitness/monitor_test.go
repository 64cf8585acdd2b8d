package fitness

import (
	"context"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"warren/internal/remote"
	"warren/internal/simtime"
	"warren/management/api"
)

var nodeIDs = []string{"a", "b", "c"}

// testNode is a Monitor on a network of function calls.
type testNode struct {
	*Monitor
	id      string
	nodes   map[string]*testNode
	handler remote.Handler
	delay   func(id string) time.Duration // how long a node stands still from now on
}

func (n *testNode) Peers() []string {
	return slices.DeleteFunc(slices.Clone(nodeIDs), func(id string) bool { return id == n.id })
}

func (n *testNode) OnCall(_ uint8, h remote.Handler) { n.handler = h }

func (n *testNode) Call(ctx context.Context, peer string, _ uint8, request []byte) ([]byte, error) {
	time.Sleep(n.delay(peer))
	time.Sleep(n.delay(n.id))
	return n.nodes[peer].handler(ctx, n.id, request)
}

func startNodes(t *testing.T, delay func(id string) time.Duration) map[string]*testNode {
	nodes := map[string]*testNode{}
	for _, id := range nodeIDs {
		n := &testNode{id: id, nodes: nodes, delay: delay}
		n.Monitor = New(Sources{
			ID:        id,
			Peers:     n,
			Observe:   func() Observation { return Observation{} },
			LogWrites: func() (uint64, time.Duration) { return 0, 0 },
		}, slog.New(slog.DiscardHandler))
		nodes[id] = n
	}
	var running sync.WaitGroup
	t.Cleanup(running.Wait)
	for _, n := range nodes {
		running.Go(func() { n.Run(t.Context()) })
	}
	return nodes
}

// stalling returns the delay of a node that stands still at the start of each period.
func stalling(stall, period time.Duration) time.Duration {
	return max(0, stall-time.Duration(time.Now().UnixNano())%period)
}

func TestOnlyRepeatedStallsMakeNodeUnfit(t *testing.T) {
	for name, c := range map[string]struct {
		delayOfA func() time.Duration
		unfit    bool
	}{
		"limping":   {func() time.Duration { return stalling(700*time.Millisecond, time.Second) }, true},
		"CPU quota": {func() time.Duration { return stalling(90*time.Millisecond, 100*time.Millisecond) }, true},
		"distant":   {func() time.Duration { return 150 * time.Millisecond }, false},
		"one pause": {func() time.Duration { return stalling(8*time.Second, time.Hour) }, false},
	} {
		t.Run(name, func(t *testing.T) {
			simtime.Test(t, func(t *testing.T) {
				nodes := startNodes(t, func(id string) time.Duration {
					if id != "a" {
						return 0
					}
					return c.delayOfA()
				})
				time.Sleep(time.Minute)
				for _, observer := range nodeIDs {
					for _, id := range nodeIDs {
						if got := nodes[observer].IsUnfit(id); got != (c.unfit && id == "a") {
							t.Errorf("on %s, IsUnfit(%s) = %v", observer, id, got)
						}
					}
				}
			})
		})
	}
}

func TestNodesThatAreStarvedAlikeHaveNoSymptom(t *testing.T) {
	// Each node stalls equally long, but the stalls of "a" have met a few more probes.
	lateOf, now := map[string]int{"a": lateProbes + 1, "b": lateProbes - 1, "c": 1}, time.Now()
	reports := map[string]report{}
	for _, observer := range nodeIDs {
		m := &Monitor{peers: map[string]*peer{}}
		for id, late := range lateOf {
			p := &peer{roundTrips: newProbeWindow()}
			for range p.roundTrips.size {
				p.roundTrips.add(now, time.Millisecond)
			}
			for range late {
				p.roundTrips.add(now, 80*time.Millisecond)
			}
			m.peers[id] = p
		}
		delete(m.peers, observer)
		reports[observer] = m.reportLocked(now)
	}
	if got := findSymptom("a", reports); got != "" {
		t.Errorf("the symptom is %q", got)
	}
}

func TestLoadThatSlowsEachLeaderMovesAtMostOnceAMinute(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		var leader atomic.Value
		leader.Store("a")
		nodes := startNodes(t, func(id string) time.Duration {
			if id != leader.Load() {
				return 0
			}
			return stalling(700*time.Millisecond, time.Second)
		})
		var movedAt time.Time
		for range 600 {
			time.Sleep(time.Second)
			n := nodes[leader.Load().(string)]
			if successors := n.Successors(nodeIDs); len(successors) > 0 {
				if since := time.Since(movedAt); since < time.Minute {
					t.Errorf("the leadership moved again after %v", since)
				}
				n.RecordTransfer()
				leader.Store(successors[0])
				movedAt = time.Now()
			}
		}
		if movedAt.IsZero() {
			t.Error("the leadership never moved")
		}
	})
}

func TestNodeLeavesNoClientsToPeersThatStopReporting(t *testing.T) {
	nodes := map[string]*testNode{"b": {}}
	a := &testNode{id: "a", nodes: nodes, delay: func(string) time.Duration { return 0 }}
	nodes["b"].handler = func(context.Context, string, []byte) ([]byte, error) { return nil, context.DeadlineExceeded }
	m := New(Sources{ID: "a", Peers: a}, slog.New(slog.DiscardHandler))
	b := m.beginProbing("b")
	b.report = &report{Service: api.ServiceFull}
	m.probe(t.Context(), "b", b)
	for range worseJudgements {
		m.judgeService(&Observation{Blocking: "an alarm"})
	}
	if !m.Service().Ready {
		t.Error("the node is not ready")
	}
}

func TestNoNodeIsBetterWhileMostDisksAreStalled(t *testing.T) {
	working, stalled := report{Service: api.ServiceFull}, report{Service: api.ServiceFull, DiskStalled: true}
	for name, c := range map[string]struct {
		b, c  report
		ready bool
	}{
		"only its own disk": {working, working, false},
		"two of three":      {stalled, working, true},
		"all":               {stalled, stalled, true},
	} {
		m := New(Sources{ID: "a", Peers: &testNode{id: "a"}, DiskStalled: func() bool { return true }}, slog.New(slog.DiscardHandler))
		m.beginProbing("b").report, m.beginProbing("c").report = &c.b, &c.c
		for range worseJudgements {
			m.judgeService(&Observation{Voters: nodeIDs, Behind: "a replica applies no entries"})
		}
		if got := m.Service().Ready; got != c.ready {
			t.Errorf("%s: ready is %v", name, got)
		}
	}
}

func TestSuccessors(t *testing.T) {
	slow := report{Symptom: api.UnfitStalls, Unfit: api.UnfitStalls}
	full := report{Symptom: api.UnfitDiskAlarm, Unfit: api.UnfitDiskAlarm}
	short := report{Symptom: api.UnfitMemoryAlarm, Unfit: api.UnfitMemoryAlarm}
	stalled := report{Symptom: api.UnfitNoCommits, Unfit: api.UnfitNoCommits}
	recovering := report{Unfit: api.UnfitStalls}
	for name, c := range map[string]struct {
		reports map[string]report
		want    string
	}{
		"two fit nodes":               {map[string]report{"a": slow, "b": {}, "c": {}}, "bc"},
		"no symptom any more":         {map[string]report{"a": recovering, "b": {}, "c": {}}, ""},
		"a recovering peer":           {map[string]report{"a": slow, "b": recovering, "c": {}}, "c"},
		"no majority is well":         {map[string]report{"a": full, "b": full, "c": {}}, ""},
		"two memory alarms":           {map[string]report{"a": short, "b": short, "c": {HandedOver: true}}, "c"},
		"a memory alarm circles":      {map[string]report{"a": short, "b": {HandedOverForMemory: true}, "c": {HandedOverForMemory: true}}, ""},
		"a memory alarm after others": {map[string]report{"a": short, "b": recovering, "c": recovering}, "bc"},
		"a stall circles":             {map[string]report{"a": stalled, "b": {HandedOver: true}, "c": {}}, ""},
		"followers cause a stall":     {map[string]report{"a": stalled, "b": full, "c": {}}, ""},
		"a peer without a report":     {map[string]report{"a": full, "b": {}}, ""},
		"a disk alarm is urgent":      {map[string]report{"a": full, "b": recovering, "c": {HandedOver: true}}, "bc"},
	} {
		if got := strings.Join(findSuccessors("a", nodeIDs, nodeIDs[1:], c.reports), ""); got != c.want {
			t.Errorf("%s: successors %q, want %q", name, got, c.want)
		}
	}
}

func TestRelapsesProlongRecovery(t *testing.T) {
	var v verdict
	now := time.Now()
	for _, minutes := range []time.Duration{1, 2, 4, 8, 8} {
		for v.unfit == "" {
			now = now.Add(time.Second)
			v.observe(now, api.UnfitStalls)
		}
		wellSince := now
		for v.observe(now, ""); v.unfit != ""; v.observe(now, "") {
			now = now.Add(time.Second)
		}
		if got := now.Sub(wellSince); got != minutes*time.Minute {
			t.Errorf("recovered after %v, want %v", got, minutes*time.Minute)
		}
	}
}
