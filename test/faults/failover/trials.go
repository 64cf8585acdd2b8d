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
	trialsEnv = "TRIALS" // trials per fault
	queuesEnv = "QUEUES"
	// warmUp is the duration of load before each fault.
	warmUp = 500 * time.Millisecond
)

// Fault is a failure that is injected into a queue leader.
type Fault struct {
	Name string
	// Graceful is set if the node transfers leadership before it stops. It keeps serving meanwhile, so the
	// measurement is the highest confirm latency. Otherwise it is the time from the fault to the first
	// confirm of a message sent after it.
	Graceful bool
	// Inject injects the fault and returns the time from which to measure.
	Inject func(node int) time.Time
	Undo   func(node int)
	// MedianGoal and MaxGoal are the targets for the publishers' wait, for the median queue and for the
	// slowest queue.
	MedianGoal, MaxGoal time.Duration
}

// Measure repeatedly injects a fault into the node that leads the most queues, and logs how long those queues
// confirmed nothing. Slow recovery does not fail the test, but a queue that never recovers does.
func Measure(t testing.TB, c *harness.Cluster, f Fault) {
	t.Helper()
	c.WaitReady()
	trials, queues := envInt(trialsEnv, 2), declareQueues(t, c, envInt(queuesEnv, 10))
	var waits []time.Duration
	nacks := 0
	for range trials {
		node, ledQueues := pickVictim(t, c)
		tr := startTraffic(t, c, node, queues)
		load.Pause(t.Context(), warmUp)
		faultStart := f.Inject(node)
		trialWaits := tr.awaitRecovery(ledQueues, faultStart, time.Now(), f.Graceful)
		nacks += tr.finish()
		t.Logf("%s %s: %s, which led %d queues: %v at most", load.FormatTime(faultStart), f.Name, c.Node(node).Name(), len(ledQueues), slices.Max(trialWaits).Round(time.Millisecond/10))
		waits = append(waits, trialWaits...)
		f.Undo(node)
		c.WaitReady()
	}
	slices.Sort(waits)
	quantile := func(share float64) time.Duration {
		return waits[int(share*float64(len(waits)-1))].Round(time.Millisecond / 10)
	}
	t.Logf("%-12s %d trials, %d waits: p50 %v (goal %v), p90 %v, max %v (goal %v), %d nacks",
		f.Name, trials, len(waits), quantile(0.5), f.MedianGoal, quantile(0.9), quantile(1), f.MaxGoal, nacks)
}

// pickVictim waits until the cluster is healthy, and returns the node that leads the most queues, and those
// queues.
func pickVictim(t testing.TB, c *harness.Cluster) (node int, ledQueues []string) {
	t.Helper()
	var problem string
	harness.Await(t, "the cluster is healthy", func() bool {
		node, ledQueues, problem = busiestLeader(c)
		return problem == ""
	}, func() string { return problem })
	return node, ledQueues
}

func busiestLeader(c *harness.Cluster) (node int, ledQueues []string, problem string) {
	var st api.Status
	nodes := c.Running()
	for _, i := range nodes {
		var err error
		if st, err = c.Status(i); err != nil {
			return 0, nil, err.Error()
		}
		if problem := healthProblem(&st); problem != "" {
			return 0, nil, fmt.Sprintf("node%d: %s", i, problem)
		}
	}
	queuesByLeader := map[string][]string{}
	for _, q := range st.Queues {
		queuesByLeader[q.Leader] = append(queuesByLeader[q.Leader], q.Name)
	}
	for _, i := range nodes {
		for _, m := range st.Members {
			if m.Name == c.Node(i).Name() && len(queuesByLeader[m.ID]) > len(ledQueues) {
				node, ledQueues = i, queuesByLeader[m.ID]
			}
		}
	}
	if node == 0 {
		return 0, nil, "no queue has a leader"
	}
	return node, ledQueues, ""
}

// healthProblem describes why the cluster is unhealthy, or returns "".
func healthProblem(st *api.Status) string {
	if st.NotReady != "" {
		return st.NotReady
	}
	if st.Behind != "" {
		return st.Behind
	}
	for _, m := range st.Members {
		if !m.Alive || m.Resting {
			return m.Name + " is down or drained"
		}
	}
	for _, g := range st.Groups {
		if g.Leader == "" {
			return fmt.Sprintf("group %d has no leader", g.ID)
		}
	}
	return ""
}

// envInt returns the positive integer in an environment variable, or fallback.
func envInt(env string, fallback int) int {
	if n, err := strconv.Atoi(os.Getenv(env)); err == nil && n > 0 {
		return n
	}
	return fallback
}
