package nemesis

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"warren/management/api"
	"warren/test/harness"
	"warren/test/harness/load"
)

const (
	warmUp             = 1500 * time.Millisecond // load before the first fault
	coolDown           = 4 * time.Second         // load after recovery
	healTimeout        = 30 * time.Second
	clientSlowdown     = 2 // reduces load so that more schedules can run concurrently
	restartAllInterval = 4 // one run in this many ends with a restart of all nodes
	healthPollInterval = 250 * time.Millisecond
)

type span struct{ from, to time.Time }

// Schedule is one fault scenario, run with clients at every node.
type Schedule struct {
	Kind     Kind
	Nodes    int
	Seed     uint64
	Rounds   int  // repetitions, for kinds that repeat; 0 means 1
	Loopback bool // for kinds without network faults
}

// Run is the state and timeline of a running schedule.
type Run struct {
	*load.Workload
	*Testbed
	kind            Kind
	rounds          int
	clientNodeCount int // number of nodes that have clients
	flows           []load.Flow
	replicas        map[string][]int // replica nodes, by queue
	faultSpan       span             // from the first fault until the network was restored
	healedAt        time.Time        // when the cluster was healthy again
	publishEnd      time.Time        // when publishers were stopped
	drainedAt       time.Time        // when all queues were empty
	restartedAt     time.Time        // when all nodes were restarted at once; zero if they were not
	rebuildExpected bool             // a replica was deliberately made to rebuild
	outages         []outage         // the longest first
}

// Execute runs the schedule and checks the clients' observations against Warren's guarantees.
func (s Schedule) Execute(t *testing.T) Outcome {
	t.Helper()
	start := time.Now()
	r := s.start(t)
	r.Pause(warmUp)
	r.faultSpan.from = time.Now()
	r.recordEvent("%s begins; groups are led by nodes %v", r.kind.Name, r.groupLeaders())
	r.kind.run(r, rand.New(rand.NewPCG(s.Seed, 0)))
	r.heal()
	r.faultSpan.to = time.Now()
	r.awaitHealthy()
	r.Pause(coolDown)
	r.publishEnd = time.Now()
	r.checkLimits()
	r.StopPublishing()
	r.Drain(func() (api.Status, error) { return r.Cluster.Status(1) })
	r.drainedAt = time.Now()
	r.compareReplicas()
	if s.Seed%restartAllInterval == restartAllInterval-1 && r.kind.disk == "" { // a node needs free space to start
		r.restartAll()
	}
	r.StopConsuming()
	r.check()
	if !r.kind.delaysLinks {
		r.checkOutages()
	}
	r.CheckDeclared()
	return r.report(start)
}

// backlogFlow accumulates messages until the end of the run.
var backlogFlow = load.Flow{Queue: "stock", Period: 60 * time.Millisecond, Prefetch: 100, Backlog: true}

// start starts a cluster and all clients.
func (s Schedule) start(t *testing.T) *Run {
	t.Helper()
	k := s.Kind
	cfg := testbedConfig{loopback: s.Loopback, flags: slices.Concat(randomTLSFlags(t, s.Seed), k.flags), env: k.env, disk: k.disk}
	replicasMove := k.replicasMoveFromNodes > 0 && s.Nodes >= k.replicasMoveFromNodes
	if replicasMove {
		cfg.env = append(cfg.env, "WARREN_MOVE_REPLICAS_AFTER="+moveAfter.String())
	}
	if k.startsOnRelease {
		cfg.exe = releasedBinary(t)
	}
	b := startTestbed(t, s.Nodes, cfg)
	w := load.NewWorkload(t, b.Cluster.URLs()[:s.Nodes], rules{b.history, b.latencyMonitor}, fmt.Sprintf("run%d.", s.Seed), s.Seed)
	w.Heartbeat = cmp.Or(k.heartbeat, w.Heartbeat)
	w.MayBeLate = b.history.MayBeLate
	w.IntervalFactor = clientSlowdown
	r := &Run{Workload: w, Testbed: b, kind: k, rounds: max(s.Rounds, 1), clientNodeCount: s.Nodes, replicas: map[string][]int{}}
	r.flows = append(w.Flows(), backlogFlow)
	r.flows = append(r.flows, k.flows...)
	if k.skewsClocks {
		r.flows = slices.DeleteFunc(r.flows, func(f load.Flow) bool { return f.UsesWallClock })
	}
	if err := w.Declare(r.flows); err != nil {
		t.Fatal(err)
	}
	if !replicasMove {
		r.findReplicas()
	}
	w.Begin(r.flows)
	return r
}

// randomTLSFlags returns flags that enable TLS between nodes for about half of all seeds.
func randomTLSFlags(t *testing.T, seed uint64) (flags []string) {
	if rand.New(rand.NewPCG(seed, 1)).IntN(2) == 0 {
		return nil
	}
	path := filepath.Join(t.TempDir(), "secret")
	if err := os.WriteFile(path, []byte("a secret of the burrow"), 0o600); err != nil {
		t.Fatal(err)
	}
	return []string{"--secret-file", path}
}

// findReplicas records the replica nodes of the queues that use the default exchange.
func (r *Run) findReplicas() {
	st, err := r.Cluster.Status(1)
	if err != nil {
		r.t.Fatal(err)
	}
	node := nodeNumbers(st)
	groupReplicas := map[uint64][]int{}
	for _, g := range st.Groups {
		for _, id := range g.Replicas {
			groupReplicas[g.ID] = append(groupReplicas[g.ID], node[id])
		}
	}
	for _, f := range r.flows {
		for _, q := range st.Queues {
			if q.Name == r.Prefix+f.Queue && f.Exchange == "" {
				r.replicas[f.Queue] = groupReplicas[q.Group]
			}
		}
	}
}

func (r *Run) awaitHealthy() {
	problem, lastLogged := r.healthProblem(), ""
	for problem != "" && r.withinHealTimeout(r.faultSpan.to) {
		if problem != lastLogged {
			r.t.Logf("%s not healthy yet: %s", load.FormatTime(time.Now()), problem)
			lastLogged = problem
		}
		r.Pause(healthPollInterval)
		problem = r.healthProblem()
	}
	if r.healedAt = time.Now(); !r.withinHealTimeout(r.faultSpan.to) {
		r.AddViolation("the cluster recovers within 30 s", "%v after the last fault: %s", time.Since(r.faultSpan.to), cmp.Or(problem, "recovered too late"))
	}
}

// withinHealTimeout reports whether the cluster may still be recovering from a fault that ended at since,
// allowing for machine latency.
func (r *Run) withinHealTimeout(since time.Time) bool {
	latency, _ := r.latencyMonitor.maxLatency(span{since, time.Now()})
	return time.Since(since) < healTimeout+outageSteps*latency
}

const (
	// serviceConfirmCount is the number of confirms that shows that the cluster is serving.
	serviceConfirmCount = 100
)

// awaitService waits until serviceConfirmCount newly published messages are confirmed.
func (r *Run) awaitService(phase string) {
	r.t.Helper()
	start, n := time.Now(), 0
	harness.Await(r.t, fmt.Sprintf("%s, %d more messages are confirmed", phase, serviceConfirmCount), func() bool {
		n = r.ConfirmedSince("", start)
		return n >= serviceConfirmCount
	}, func() string { return fmt.Sprint(n) })
	r.t.Logf("%s %s, %d messages were confirmed after %s", load.FormatTime(time.Now()), phase, n, formatSeconds(time.Since(start)))
}

// compareReplicas checks the nodes' metrics for replica mismatches, corruption and rebuilds.
func (r *Run) compareReplicas() {
	errorMetrics := []string{"warren_state_hash_mismatches_total", "warren_raft_damaged", "warren_raft_rebuilds_total"}
	if r.rebuildExpected {
		errorMetrics = errorMetrics[:2]
	}
	for i := 1; i <= r.nodeCount; i++ {
		for _, name := range errorMetrics {
			if v, err := r.Cluster.Metric(i, name); err != nil || v != 0 {
				r.AddViolation("replicas agree", "node%d: %s is %v %v", i, name, v, err)
			}
		}
	}
}

// restartAll kills and restarts all nodes at once. Acks must survive this.
func (r *Run) restartAll() {
	r.restartedAt = time.Now()
	r.Kill(r.AllNodes()...)
	r.Start(r.AllNodes()...)
	harness.Await(r.t, "the cluster is healthy after a restart of all nodes", func() bool { return r.healthProblem() == "" }, r.healthProblem)
	if !r.withinHealTimeout(r.restartedAt) {
		r.AddViolation("the cluster recovers within 30 s", "%v after all nodes were killed and started", time.Since(r.restartedAt))
	}
	r.Pause(warmUp)
}

// report fails the test for each violated guarantee and returns the outcome.
func (r *Run) report(start time.Time) Outcome {
	r.Mu.Lock()
	defer r.Mu.Unlock()
	o := Outcome{kind: r.kind.Name, violations: r.Report(r.t), confirmed: r.ConfirmedCount(), recoveryTime: r.healedAt.Sub(r.faultSpan.to)}
	if o.violations == 0 && r.t.Failed() {
		o.violations = 1 // a node exited unexpectedly
	}
	longest := "no outage"
	if len(r.outages) > 0 {
		worst := r.outages[0]
		_, latencyDetail := r.latencyMonitor.maxLatency(worst.span)
		o.outage, longest = worst.length(), fmt.Sprintf("longest outage %v (%s)", worst, latencyDetail)
	}
	r.t.Logf("%s: %d confirmed, %d refused, %d redelivered, %s", r.kind.Name, o.confirmed, r.RefusedCount(), r.RedeliveryCount(), longest)
	r.t.Logf("%s began after %s, took %s and healed in %s; queues were empty after %s; %s in all", r.kind.Name,
		formatSeconds(r.faultSpan.from.Sub(start)), formatSeconds(r.faultSpan.to.Sub(r.faultSpan.from)), formatSeconds(o.recoveryTime), formatSeconds(r.drainedAt.Sub(r.publishEnd)), formatSeconds(time.Since(start)))
	return o
}
