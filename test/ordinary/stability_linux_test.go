package ordinary

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"sync"
	"testing"
	"time"

	"warren/management/api"
	"warren/test/harness"
	"warren/test/harness/load"
)

const (
	readinessPeriod = 100 * time.Millisecond
	groupsPerNode   = 2
)

// stability finds changes of readiness and leadership that no fault explains.
type stability struct {
	groups    []api.Group              // at the start
	stopPolls map[*harness.Node]func() // each waits for the last request

	mu      sync.Mutex
	unready map[string]string // the first failure of each node
}

// watchStability begins once the new cluster has spread its leaders.
func watchStability(t *testing.T, nodes []*harness.Node, fitNodes int) *stability {
	s := &stability{stopPolls: map[*harness.Node]func(){}, unready: map[string]string{}}
	harness.Await(t, "evenly spread leaders", func() bool {
		status := statusOf(t, nodes[0])
		s.groups = status.Groups
		return leadersAreSpread(status, fitNodes)
	}, func() string { return fmt.Sprint(s.groups) })
	for _, node := range nodes {
		s.pollReadiness(t, node)
	}
	return s
}

func statusOf(t *testing.T, node *harness.Node) api.Status {
	status, err := node.Site().Status()
	must(t, err)
	return status
}

// leadersAreSpread reports whether each of the first nodes leads its share of the groups.
func leadersAreSpread(status api.Status, nodes int) bool {
	led := map[string]int{}
	for _, g := range status.Groups {
		if g.Leader == "" {
			return false
		}
		if g.ID != 0 {
			led[g.Leader]++
		}
	}
	leadsTooFew := func(m api.Member) bool { return led[m.ID] < groupsPerNode }
	return len(status.Members) == nodeCount && !slices.ContainsFunc(status.Members[:nodes], leadsTooFew)
}

func (s *stability) pollReadiness(t *testing.T, node *harness.Node) {
	ctx, cancel := context.WithCancel(t.Context())
	var polling sync.WaitGroup
	polling.Go(func() {
		for ; ctx.Err() == nil; load.Pause(ctx, readinessPeriod) {
			code, reason, err := node.Site().Readiness()
			if code != http.StatusOK {
				s.mu.Lock()
				s.unready[node.Name()] = fmt.Sprintf("at %s: %d %s %v", time.Now().Format(time.StampMilli), code, reason, err)
				s.mu.Unlock()
				return
			}
		}
	})
	s.stopPolls[node] = func() {
		cancel()
		polling.Wait()
	}
}

// checkStability ends the watch. A node that stops or is unfit excuses elections, but the other nodes must stay ready.
func (d *deployment) checkStability(t *testing.T) {
	for _, stop := range d.stability.stopPolls {
		stop()
	}
	for name, failure := range d.stability.unready {
		t.Errorf("%s was not ready %s", name, failure)
	}
	if d.broker.Restarts || d.surrounding.unfit {
		return
	}
	// Every election raises the term, even if the leadership has returned since.
	terms := map[uint64]uint64{}
	for _, node := range d.nodes {
		for _, g := range statusOf(t, node).Groups {
			terms[g.ID] = max(terms[g.ID], g.Term)
		}
	}
	for _, g := range d.stability.groups {
		if terms[g.ID] != g.Term {
			t.Errorf("group %d had an election without a fault: its term went from %d to %d", g.ID, g.Term, terms[g.ID])
		}
	}
}
