package upgrade

import (
	"math/rand/v2"
	"testing"
	"time"

	"warren/management/api"
	"warren/test/harness"
	"warren/test/harness/load"
	"warren/test/harness/past"
)

const (
	steadyTime = 1500 * time.Millisecond // how long the load runs before the first restart and after the last
	// ackLossWindow is the interval before a node stops in which a client's ack may be lost. It allows for a
	// node that is short of CPU time, and is seconds behind in reading from its clients.
	ackLossWindow = 5 * time.Second
)

// floodFlow brings the total load to about 5000 messages per second.
var floodFlow = load.Flow{Queue: "flood", Period: 20 * time.Millisecond, Burst: 50, Prefetch: 250}

// rollingRun is a three-node cluster under load whose nodes are restarted one by one.
type rollingRun struct {
	*load.Workload
	t         *testing.T
	cluster   *harness.Cluster
	history   *past.Record
	flows     []load.Flow
	startedAt time.Time
}

// startRollingRun starts a cluster of exe with the given environment, and clients at each node.
func startRollingRun(t *testing.T, exe string, env ...string) *rollingRun {
	t.Helper()
	c := startCluster(t, exe, env...)
	seed := rand.Uint64()
	t.Logf("seed %d", seed)
	r := &rollingRun{t: t, cluster: c, history: &past.Record{}}
	r.recordUnavailable(0, "all nodes healthy")
	r.Workload = load.NewWorkload(t, c.URLs(), r.history, "tour.", seed)
	r.MayBeLate = r.history.MayBeLate
	r.flows = append(r.Flows(), floodFlow)
	if err := r.Declare(r.flows); err != nil {
		t.Fatal(err)
	}
	r.startedAt = time.Now()
	r.Begin(r.flows)
	load.Pause(t.Context(), steadyTime)
	return r
}

// restart restarts a node with exe, following docs/operate/upgrading.md.
func (r *rollingRun) restart(node int, exe string) {
	r.t.Helper()
	n := r.cluster.Node(node)
	ctl(r.t, n, "await_online_quorum_plus_one")
	start := time.Now()
	r.recordUnavailable(node, n.Name()+" is restarted")
	n.Stop()
	stoppedAt := time.Now()
	n.SetExe(exe)
	n.Start()
	ctl(r.t, n, "await_startup")
	r.recordUnavailable(0, n.Name()+" serves clients")
	r.t.Logf("%s %s: stopped in %v, serves clients %v later; feature level %d", load.FormatTime(start), n.Name(),
		stoppedAt.Sub(start).Round(time.Millisecond), time.Since(stoppedAt).Round(time.Millisecond), r.featureLevel(node))
}

// recordUnavailable records that the given node stops serving clients. Node 0 means that all nodes are
// serving.
func (r *rollingRun) recordUnavailable(node int, event string) {
	nodes := []past.Condition{0, past.Healthy, past.Healthy, past.Healthy}
	if node > 0 {
		nodes[node] = past.Draining
	}
	r.history.AddEvent(event, nodes, nil)
}

func (r *rollingRun) featureLevel(node int) int {
	r.t.Helper()
	st, err := r.cluster.Status(node)
	if err != nil {
		r.t.Fatal(err)
	}
	return st.Level
}

// finish stops the clients and checks their observations against Warren's guarantees.
func (r *rollingRun) finish() {
	r.t.Helper()
	load.Pause(r.t.Context(), steadyTime)
	r.StopPublishing()
	elapsed := time.Since(r.startedAt)
	r.Drain(func() (api.Status, error) { return r.cluster.Status(1) })
	r.StopConsuming()
	r.CheckDeclared()
	r.Mu.Lock()
	defer r.Mu.Unlock()
	r.Check(r.flows, r.ackIsDurable)
	for _, m := range r.Messages {
		if !m.RejectedAt.IsZero() && !m.RejectsWhenFull {
			r.AddViolationLocked("no message is refused", "%v", m)
		}
	}
	r.Report(r.t)
	r.t.Logf("%d messages confirmed in %v, %d redelivered", r.ConfirmedCount(), elapsed.Round(time.Millisecond), r.RedeliveryCount())
	r.reportGaps()
}

// ackIsDurable reports whether an ack must have prevented a redelivery. An ack may be lost only if its node
// began to stop within ackLossWindow, and before the redelivery.
func (r *rollingRun) ackIsDurable(_ *load.Message, acked, redelivery *load.Delivery) bool {
	window := min(ackLossWindow, redelivery.At.Sub(acked.AckedAt))
	return acked.Committed || r.history.Serves(acked.Node, acked.AckedAt, acked.AckedAt.Add(window))
}

// reportGaps logs the longest waits for confirms.
func (r *rollingRun) reportGaps() {
	gap := r.LongestGap(floodFlow.Queue)
	r.t.Logf("longest gap between confirms of the busiest queue: %v, from %s on", gap.To.Sub(gap.From).Round(time.Millisecond), load.FormatTime(gap.From))
	m := r.SlowestConfirmed()
	r.t.Logf("longest wait for a confirm: %v, of %v", m.ConfirmedAt.Sub(m.SentAt).Round(time.Millisecond), m)
}
