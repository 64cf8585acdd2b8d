package changes

import (
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"warren/management/api"
	"warren/test/harness"
	"warren/test/harness/client"
)

// home is the node that is never killed. It has the publisher, the operator and the transient queues.
const home = 1

// The two workers. Each plan has a queue that only the first consumes, so that its order is defined, and one that they share.
const firstWorker, secondWorker = 0, 1

func TestMain(m *testing.M) { os.Exit(harness.Main(m)) }

type queue struct {
	*ledger
	plan     plan
	isShared bool
	old, new declaration // of the two versions of the workers
}

// rollout is a cluster under load.
type rollout struct {
	*testing.T
	cluster  *harness.Cluster
	queues   []*queue
	workers  [2]*worker
	restarts int
}

// TestEachArgumentChangesUnderLoad is run by ./test.sh changes.
func TestEachArgumentChangesUnderLoad(t *testing.T) {
	harness.Binary(t) // skips unless long tests are enabled
	if exec.Command(python(), "-c", "import pika").Run() != nil {
		t.Skip("Python lacks pika; run ./test.sh changes")
	}

	r := &rollout{T: t, cluster: harness.Start(t, 3, "--disk-ballast", "1MiB")}
	r.declareQueues()
	stopPublisher := startPublisher(t, r.cluster.Node(home).URL(), r.queues)
	r.restartBothAsNew()

	for round := range rounds {
		r.changeAll(round)
		r.finishAll()
	}

	stopPublisher()
	r.drain()
}

// declareQueues spreads the leaders of the durable queues over the nodes.
func (r *rollout) declareQueues() {
	for _, p := range plans() {
		first := p.declarations[0]
		r.queues = append(r.queues, &queue{ledger: &ledger{t: r.T, name: p.name, isOrdered: true}, plan: p, old: first, new: first})
		if !p.isStream { // its readers do not compete
			r.queues = append(r.queues, &queue{ledger: &ledger{t: r.T, name: p.name + ".shared"}, plan: p, isShared: true, old: first, new: first})
		}
	}

	for i, q := range r.queues {
		node := home
		if q.old.durable {
			node = 1 + i%3
		}
		ch := client.Channel(r, r.cluster.Node(node).URL())
		if _, err := ch.QueueDeclare(q.name, q.old.durable, false, false, false, q.old.arguments); err != nil {
			r.Fatalf("declare %s: %v", q.name, err)
		}
	}
}

// changeAll changes the queues of one plan after the other. A worker restarts during each change.
func (r *rollout) changeAll(round int) {
	steps := slices.DeleteFunc(plans(), func(p plan) bool { return p.flags(round) == nil })

	// The first round kills a node halfway. The second does so while a queue becomes durable.
	victim, killStep := 2+round, [rounds]int{len(steps) / 2, 0}[round]
	for step, p := range steps {
		queues := slices.DeleteFunc(slices.Clone(r.queues), func(q *queue) bool { return q.plan.name != p.name })
		failures := make(chan error, len(queues))
		for _, q := range queues {
			go func() { failures <- r.change(q, round) }()
		}

		if step == killStep {
			r.kill(victim)
		}
		r.restartNext()

		for range queues {
			if err := <-failures; err != nil && step != killStep {
				r.Fatal(err)
			} else if err != nil {
				r.Logf("during the kill: %v", err)
			}
		}
		for _, q := range queues {
			if step == killStep { // the command is idempotent
				r.awaitChange(q, round)
			}
			q.new = p.declarations[round+1]
		}
		r.awaitDeliveries(queues)
		r.Logf("changed %s", p.flags(round))

		if step == killStep+2 {
			r.cluster.Node(victim).Start()
			r.cluster.WaitReady()
		}
	}

	// All queues see both versions once more.
	for range 2 * len(r.workers) {
		r.restartNext()
	}
	r.awaitDeliveries(r.queues)
}

func (r *rollout) change(q *queue, round int) error {
	command := append([]string{"change_queue", q.name}, q.plan.flags(round)...)
	if out, err := r.cluster.Node(home).Ctl(command...); err != nil {
		return fmt.Errorf("ctl %q: %w: %s", command, err, out)
	}
	return nil
}

func (r *rollout) awaitChange(q *queue, round int) {
	var err error
	harness.Await(r, q.name+" changes without the killed node", func() bool {
		err = r.change(q, round)
		return err == nil
	}, func() string { return err.Error() })
}

// finishAll ends the roll-out. Only the new version can start afterwards, which proves that the queues have changed.
func (r *rollout) finishAll() {
	r.restartBothAsNew()
	for _, q := range r.queues {
		r.cluster.Node(home).MustCtl("change_queue", q.name, "--finish")
	}

	old := startWorker(r.T, r.cluster, home, r.subscriptions(secondWorker, false), func(string, int) {})
	harness.Await(r, "the old version ends", old.hasEnded, nil)
	if !strings.Contains(old.last, "406") {
		r.Fatalf("the old version ended with %q, want 406", old.last)
	}

	for _, q := range r.queues {
		q.old = q.new
	}
	r.restartBothAsNew()
}

// kill kills a node, and restarts its workers on another one.
func (r *rollout) kill(node int) {
	for _, w := range r.workers {
		w.nodeWasKilled = w.node == node
	}
	r.cluster.Node(node).Kill()

	for i, w := range r.workers {
		if w.nodeWasKilled {
			r.restart(i, false)
		}
	}
}

// restartNext restarts the workers in turn, and each alternates between the versions.
func (r *rollout) restartNext() {
	r.restart(r.restarts%2, r.restarts/2%2 == 1)
	r.restarts++
}

func (r *rollout) restartBothAsNew() {
	for i := range r.workers {
		r.restart(i, true)
	}
}

func (r *rollout) restart(index int, isNew bool) {
	if w := r.workers[index]; w != nil {
		w.kill()
		r.checkWorkers()
	}

	// A successor would otherwise get later messages while the first worker's are still being requeued.
	if index == firstWorker {
		r.awaitStatus("the first worker's messages are requeued", func(st api.Status) bool {
			return !slices.ContainsFunc(st.Queues, func(q api.Queue) bool {
				return !r.queue(q.Name).isShared && (q.Leader == "" || q.Consumers+q.Unacked > 0)
			})
		})
	}

	node := 2 + index
	if !slices.Contains(r.cluster.Running(), node) {
		node = home
	}
	w := startWorker(r.T, r.cluster, node, r.subscriptions(index, isNew), func(name string, number int) { r.queue(name).recordArrival(number) })
	r.workers[index] = w
	r.await("a worker has declared its queues", w.isReady.Load, nil)
}

func (r *rollout) queue(name string) *queue {
	return r.queues[slices.IndexFunc(r.queues, func(q *queue) bool { return q.name == name })]
}

func (r *rollout) subscriptions(index int, isNew bool) (plan []subscription) {
	for _, q := range r.queues {
		if index == secondWorker && !q.isShared {
			continue
		}

		d := q.old
		if isNew {
			d = q.new
		}
		s := subscription{Name: q.name, Durable: d.durable, Arguments: d.arguments}
		if q.plan.isStream {
			_, next := q.counts()
			s.Consume = map[string]any{"x-stream-offset": next}
		}
		plan = append(plan, s)
	}
	return plan
}

// checkWorkers ends the test if a worker has lost a channel, or if the publisher or a ledger has reported an error.
func (r *rollout) checkWorkers() {
	r.Helper()
	for _, w := range r.workers {
		if w != nil && w.hasEnded() && w.fault() != "" {
			r.Errorf("a worker on node %d: %s", w.node, w.fault())
		}
	}
	if r.Failed() {
		r.FailNow()
	}
}

func (r *rollout) await(what string, condition func() bool, describe func() string) {
	r.Helper()
	harness.Await(r, what, func() bool {
		r.checkWorkers()
		return condition()
	}, describe)
}

func (r *rollout) awaitStatus(what string, condition func(api.Status) bool) {
	r.Helper()
	var st api.Status
	var err error
	r.await(what, func() bool {
		st, err = r.cluster.Status(home)
		return err == nil && condition(st)
	}, func() string { return fmt.Sprintf("%+v, %v", st.Queues, err) })
}

// awaitDeliveries waits until each queue has delivered more than its present backlog.
func (r *rollout) awaitDeliveries(queues []*queue) {
	r.Helper()
	targets := make([]int, len(queues))
	for i, q := range queues {
		targets[i], _ = q.counts()
	}

	for i, q := range queues {
		r.await("the deliveries go on", func() bool {
			_, distinct := q.counts()
			return distinct > targets[i]
		}, q.String)
	}
}

// drain requires every message that was sent.
func (r *rollout) drain() {
	total, repeated := 0, 0
	for _, q := range r.queues {
		r.await("all messages arrive", func() bool {
			sent, distinct := q.counts()
			return distinct == sent
		}, q.String)
	}

	for _, w := range r.workers {
		w.kill()
	}
	r.checkWorkers()

	for _, q := range r.queues {
		total, repeated = total+q.distinct, repeated+q.repeated
	}
	r.Logf("%d queues, %d messages, %d of them repeated, %d restarts during the changes", len(r.queues), total, repeated, r.restarts)
}
