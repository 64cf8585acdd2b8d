package hungdisk

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"warren/internal/remote"
	"warren/internal/simtime"
	"warren/storage/raftlog"
	"warren/storage/vfs"
)

const testTime = 5 * time.Minute

// behaviour describes a node. Its disk is paused in [from, to).
type behaviour struct {
	from, to       time.Duration
	down, diskFull bool
}

var (
	well   = behaviour{}
	paused = behaviour{to: testTime}
)

// testNode is a Guard on a network of function calls. Only the node "a" writes to its log; the others are idle.
type testNode struct {
	behaviour
	id      string
	start   time.Time
	nodes   map[string]*testNode
	handler remote.Handler
	began   chan struct{}
}

func (n *testNode) Peers() []string {
	return slices.DeleteFunc(slices.Collect(maps.Keys(n.nodes)), func(id string) bool { return id == n.id || n.nodes[id].down })
}

func (n *testNode) OnCall(_ uint8, h remote.Handler) { n.handler = h }

func (n *testNode) Call(ctx context.Context, peer string, kind uint8, request []byte) ([]byte, error) {
	return n.nodes[peer].handler(ctx, n.id, request)
}

func (n *testNode) Began() <-chan struct{} { return n.began }

func (n *testNode) Longest() time.Duration {
	if n.id != "a" || !n.isPaused() {
		return 0
	}
	return time.Since(n.start)
}

func (n *testNode) isPaused() bool {
	now := time.Since(n.start)
	return n.from <= now && now < n.to
}

func (n *testNode) beforeOp(op vfs.Op, _ string) error {
	if n.diskFull {
		return syscall.ENOSPC
	}
	if op == vfs.OpSync && n.isPaused() {
		time.Sleep(n.to - time.Since(n.start))
	}
	return nil
}

func TestGuardActsOnlyIfOthersAreBetter(t *testing.T) {
	type nodes = map[string]behaviour
	for name, c := range map[string]struct {
		nodes           nodes
		givesWay, exits bool
	}{
		"one hung disk":           {nodes{"a": paused, "b": well, "c": well}, true, true},
		"two of five":             {nodes{"a": paused, "b": paused, "c": well, "d": well, "e": well}, true, true},
		"others recover long ago": {nodes{"a": paused, "b": {to: time.Minute}, "c": {to: time.Minute}}, true, true},
		"others pause later":      {nodes{"a": paused, "b": {from: 8 * time.Second, to: testTime}, "c": {from: 9 * time.Second, to: testTime}}, true, false},
		"others recover sooner":   {nodes{"a": paused, "b": {to: testTime - 9*time.Second}, "c": {to: testTime - 9*time.Second}}, true, false},
		"a peer with a full disk": {nodes{"a": paused, "b": well, "c": {diskFull: true}}, true, false},
		"all paused":              {nodes{"a": paused, "b": paused, "c": paused}, false, false},
		"a majority paused":       {nodes{"a": paused, "b": paused, "c": well}, false, false},
		"a peer is down":          {nodes{"a": paused, "b": well, "c": {down: true}}, false, false},
		"two nodes":               {nodes{"a": paused, "b": well}, false, false},
		"single node":             {nodes{"a": paused}, false, false},
	} {
		t.Run(name, func(t *testing.T) {
			simtime.Test(t, func(t *testing.T) {
				gaveWay, exitedAfter := runStall(t, c.nodes, slices.Collect(maps.Keys(c.nodes)))
				exited := exitedAfter > 0
				if gaveWay != c.givesWay || exited != c.exits {
					t.Errorf("gave way: %v, exited: %v; want %v and %v", gaveWay, exited, c.givesWay, c.exits)
				}
			})
		})
	}
}

func TestNodeStaysForGroupThatNeedsIt(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		nodes := map[string]behaviour{"a": paused, "b": paused, "c": well, "d": well, "e": well}
		gaveWay, exitedAfter := runStall(t, nodes, []string{"a", "b", "c", "d", "e"}, []string{"a", "b", "c"})
		if !gaveWay || exitedAfter > 0 {
			t.Errorf("gave way: %v, exited after: %v; want true and no exit", gaveWay, exitedAfter)
		}
	})
}

func TestNodeExitsAfterOtherDisksHaveWorkedForTenSeconds(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		_, got := runStall(t, map[string]behaviour{"a": paused, "b": well, "c": well}, []string{"a", "b", "c"})
		if want := 11 * time.Second; got.Truncate(time.Second) != want {
			t.Errorf("exited after %v, want %v", got, want)
		}
	})
}

// runStall stalls a write of the node "a", which has a replica of each group, and returns what that node has done.
func runStall(t *testing.T, behaviours map[string]behaviour, groups ...[]string) (gaveWay bool, exitedAfter time.Duration) {
	var withholds, hasWithheld atomic.Bool
	var exitTime atomic.Int64
	var replicas []Replica
	for _, voters := range groups {
		replicas = append(replicas, Replica{Voters: voters, Withhold: func(w bool) {
			withholds.Store(w)
			hasWithheld.CompareAndSwap(false, w)
		}})
	}

	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	defer running.Wait()
	defer cancel()
	nodes := map[string]*testNode{}
	for id, b := range behaviours {
		n := &testNode{behaviour: b, id: id, start: time.Now(), nodes: nodes, began: make(chan struct{}, 1)}
		nodes[id] = n
		files := vfs.NewMem()
		if err := files.MkdirAll("/data"); err != nil {
			t.Fatal(err)
		}
		files.Inject(n.beforeOp)
		g := New(Sources{
			Peers:    n,
			Stalls:   n,
			Replicas: func() []Replica { return replicas },
			Files:    files,
			DataDir:  "/data",
			Exit: func(err error) {
				if errors.Is(err, raftlog.ErrHung) {
					exitTime.Store(int64(time.Since(n.start)))
				}
			},
		}, slog.New(slog.DiscardHandler))
		running.Go(func() { g.Run(ctx) })
	}

	time.Sleep(time.Second)
	nodes["a"].began <- struct{}{}
	time.Sleep(testTime)
	if withholds.Load() {
		t.Error("the node still gives way after the stall")
	}
	return hasWithheld.Load(), time.Duration(exitTime.Load())
}
