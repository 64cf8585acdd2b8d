package cluster

import (
	"slices"
	"sync"
	"testing"
	"time"

	"warren/test/harness/fault"
	"warren/test/sim/situation"
)

func hasEvent(c *Cluster, kind situation.Kind, place situation.Place) bool {
	return slices.ContainsFunc(c.Events(), func(e situation.Event) bool { return e.Kind == kind && slices.Contains(e.Places, place) })
}

func TestFrozenOrFullNodeConfirmsNothing(t *testing.T) {
	const duration = 4 * time.Second
	for name, f := range map[string]fault.Fault{
		"frozen":     {Kind: fault.Freeze, Lasts: duration},
		"full":       {Kind: fault.FullDisk, Lasts: duration},
		"disk alarm": {Kind: fault.FullDisk, Amount: duration},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, Config{Seed: 1, Nodes: 1, Groups: 1}, func(t *testing.T, c *Cluster) {
				var injection sync.WaitGroup
				start := time.Now()
				injection.Go(func() { c.Inject(f) })
				c.sleep(f.Amount/2 + time.Millisecond)
				err := withChannel(c, 0, publish)
				if err == nil && time.Since(start) < duration {
					t.Errorf("a message was confirmed after %v", time.Since(start))
				}
				injection.Wait()
				if got := hasEvent(c, situation.FullDisk, situation.Place{}); got != (name == "full") {
					t.Errorf("a write was refused: %t", got)
				}
				deleteQueue(t, c)
			})
		})
	}
}

func TestEventsNameTheQueuesOfFrozenLeader(t *testing.T) {
	simulate(t, Config{Seed: 1, Nodes: 3, Groups: 1}, func(t *testing.T, c *Cluster) {
		if err := withChannel(c, 0, publish); err != nil {
			t.Fatal(err)
		}
		c.mu.Lock()
		leader := slices.Index(c.members, c.leaders["1"])
		c.mu.Unlock()
		c.Inject(fault.Fault{Kind: fault.Freeze, Node: leader, Lasts: 4 * time.Second})
		for _, kind := range []situation.Kind{situation.Freeze, situation.Failover} {
			if !hasEvent(c, kind, situation.Place{VHost: "/", Queue: "q"}) {
				t.Errorf("events = %v, want %s of the queue", c.Events(), kind)
			}
		}
		deleteQueue(t, c)
	})
}

func TestNodeStartsOnceItsDiskHasRoom(t *testing.T) {
	simulate(t, Config{Seed: 1, Nodes: 1, Groups: 1}, func(t *testing.T, c *Cluster) {
		if err := withChannel(c, 0, publish); err != nil {
			t.Fatal(err)
		}
		time.AfterFunc(time.Second, c.Kill(1))
		c.Inject(fault.Fault{Kind: fault.FullDisk, Lasts: 3 * time.Second, Torn: true})
		if deleteQueue(t, c) != 1 {
			t.Error("the message is lost")
		}
	})
}
