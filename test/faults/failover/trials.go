package failover

import (
	"fmt"
	"os"
	"slices"
	"strconv"
	"testing"
	"time"

	"warren/management/api"
	"warren/test/harness"
	"warren/test/harness/load"
)

const (
	trialsEnv = "TRIALS" // of each fault
	queuesEnv = "QUEUES"
	// warmUp is how long there is load before each fault.
	warmUp = 500 * time.Millisecond
)

// Fault is something done to a node that leads queues.
type Fault struct {
	Name string
	// Polite is a node that hands over before it goes. Then what counts is how long messages
	// wait at most, since the node goes on meanwhile. Else it is the time from the fault to the
	// first confirm of a message that was sent after it.
	Polite bool
	// Do returns when it is done, and says when it began to count.
	Do   func(node int) time.Time
	Undo func(node int)
	// What is expected of half of the queues, and of all.
	Half, All time.Duration
}

// Measure does a fault to a node of a running cluster many times, each time to the one that
// leads most queues, and logs how long those queues confirmed nothing. It fails only for
// what is wrong however slow the machine is: a queue that confirms nothing any more.
func Measure(t testing.TB, c *harness.Cluster, f Fault) {
	t.Helper()
	c.WaitReady()
	trials, queues := envInt(trialsEnv, 2), declare(t, c, envInt(queuesEnv, 10))
	var waits []time.Duration
	nacks := 0
	for range trials {
		node, led := pickVictim(t, c)
		tr := startTraffic(t, c, node, queues)
		load.Pause(t.Context(), warmUp)
		fault := f.Do(node)
		w := tr.awaitRecovery(led, fault, time.Now(), f.Polite)
		nacks += tr.finish()
		t.Logf("%s %s: %s, which led %d queues: %v at most", load.Clock(fault), f.Name, c.Node(node).Name(), len(led), slices.Max(w).Round(time.Millisecond/10))
		waits = append(waits, w...)
		f.Undo(node)
		c.WaitReady()
	}
	slices.Sort(waits)
	at := func(share float64) time.Duration {
		return waits[int(share*float64(len(waits)-1))].Round(time.Millisecond / 10)
	}
	t.Logf("%-12s %d trials, %d waits: p50 %v (goal %v), p90 %v, max %v (goal %v), %d nacks",
		f.Name, trials, len(waits), at(0.5), f.Half, at(0.9), at(1), f.All, nacks)
}

// pickVictim is the node that leads most queues, and these. It waits until all is well.
func pickVictim(t testing.TB, c *harness.Cluster) (node int, led []string) {
	t.Helper()
	var why string
	harness.Await(t, "the cluster is whole", func() bool {
		node, led, why = busiestLeader(c)
		return why == ""
	}, func() string { return why })
	return node, led
}

func busiestLeader(c *harness.Cluster) (node int, led []string, why string) {
	var st api.Status
	nodes := c.Running()
	for _, i := range nodes {
		var err error
		if st, err = c.Status(i); err != nil {
			return 0, nil, err.Error()
		}
		if why := healthProblem(&st); why != "" {
			return 0, nil, fmt.Sprintf("node%d: %s", i, why)
		}
	}
	by := map[string][]string{}
	for _, q := range st.Queues {
		by[q.Leader] = append(by[q.Leader], q.Name)
	}
	for _, i := range nodes {
		for _, m := range st.Members {
			if m.Name == c.Node(i).Name() && len(by[m.ID]) > len(led) {
				node, led = i, by[m.ID]
			}
		}
	}
	if node == 0 {
		return 0, nil, "nobody leads queues"
	}
	return node, led, ""
}

// healthProblem is what a node finds wrong with the cluster; "" if that is nothing.
func healthProblem(st *api.Status) string {
	if st.NotReady != "" {
		return st.NotReady
	}
	for _, m := range st.Members {
		if !m.Alive || m.Resting {
			return m.Name + " is away"
		}
	}
	for _, g := range st.Groups {
		if g.Leader == "" {
			return fmt.Sprintf("nobody leads group %d", g.ID)
		}
	}
	return ""
}

// envInt is a number from the environment, or what an ordinary run takes.
func envInt(env string, fallback int) int {
	if n, err := strconv.Atoi(os.Getenv(env)); err == nil && n > 0 {
		return n
	}
	return fallback
}
