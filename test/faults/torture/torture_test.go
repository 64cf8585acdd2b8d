package torture

import (
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"warren/test/harness"
	"warren/test/harness/client"
)

// A single node keeps its identity and all confirmed messages after a crash at any moment of its first or a
// later run.
func TestTortureOfOneNode(t *testing.T) {
	runCrashTest(t, 1, func(r *recorder) {
		n := r.cluster.Node(1)
		n.Start()
		r.cluster.WaitReady()
		r.declareTopology()
		r.publish(1, 20)
		n.Kill()
		n.Start()
		r.cluster.WaitReady()
		r.publish(1, 10)
	}, "--join", "")
}

// A cluster keeps all confirmed messages if all nodes lose power at once during bootstrap, an election or a
// join.
func TestTortureOfACluster(t *testing.T) {
	runCrashTest(t, initialMembers+1, func(r *recorder) {
		for i := range initialMembers {
			r.cluster.Node(i + 1).Start()
		}
		r.cluster.WaitReady()
		r.declareTopology()
		r.publish(1, 10)
		leader := r.cluster.Leader(1, queue)
		r.cluster.Node(leader).Kill()
		r.publish(leader%initialMembers+1, 10)
		r.cluster.Node(leader).Start()
		r.cluster.WaitReady()
		r.cluster.Node(initialMembers + 1).Start()
		r.cluster.WaitReady()
		r.publish(initialMembers+1, 10)
	}, "--bootstrap-expect", "3")
}

const (
	initialMembers  = 3
	parallelCrashes = 3 // nodes are idle for much of their startup
)

// runCrashTest records a scenario, and then restarts nodes from random crash points until the time is up.
func runCrashTest(t *testing.T, n int, scenario func(*recorder), flags ...string) {
	harness.Binary(t) // skips unless long tests are enabled
	if err := exec.Command("strace", "-f", "--seccomp-bpf", "-o", os.DevNull, "true").Run(); err != nil {
		t.Skipf("strace does not work here: %v", err)
	}
	var rec recording
	t.Run("record", func(t *testing.T) { rec = record(t, n, scenario, flags...) })
	if t.Failed() {
		return
	}
	crashTimes := rec.crashTimes()
	tried, mode, deadline := 0, lossMode(rand.IntN(int(numLossModes))), time.Now().Add(testDuration(t))
	for time.Now().Before(deadline) && !t.Failed() {
		t.Run("crashes", func(t *testing.T) {
			for range parallelCrashes {
				c := crashPoint{at: crashTimes[tried%len(crashTimes)], loss: mode, seed: rand.Uint64()}
				t.Run(fmt.Sprint(tried), func(t *testing.T) {
					t.Parallel()
					rec.recoverAndCheck(t, c, flags)
				})
				tried++
			}
		})
		mode = (mode + 1) % numLossModes
	}
	t.Logf("tested %d of %d crash points", tried, len(crashTimes))
}

type crashPoint struct {
	at   time.Time
	loss lossMode
	seed uint64
}

// crashTimes returns the times of all disk changes in random order. Every fourth entry is instead just after
// a confirm, when the risk of loss is highest.
func (rec recording) crashTimes() (times []time.Time) {
	for _, steps := range rec.nodes {
		for _, s := range steps {
			if s.modifiesDisk {
				times = append(times, s.at)
			}
		}
	}
	rand.Shuffle(len(times), func(i, j int) { times[i], times[j] = times[j], times[i] })
	for i := 0; i < len(times); i += 4 {
		times = slices.Insert(times, i, rec.confirmed[rand.IntN(len(rec.confirmed))].at.Add(time.Microsecond))
	}
	return times
}

// writeCrashImage writes a node's directory as of the crash, and describes the last steps before it.
func (c crashPoint) writeCrashImage(steps []step, dir string) (summary string, err error) {
	d, last := newDisk(), 0
	for ; last < len(steps) && !steps[last].at.After(c.at); last++ {
		steps[last].apply(d)
	}
	summary = fmt.Sprintf("%s after step %d", c.loss, last)
	for _, s := range steps[max(0, last-5):last] {
		summary += "\n\t" + s.at.Format("05.000000 ") + s.text
	}
	return summary, d.writeCrashImage(dir, c.loss, rand.New(rand.NewPCG(c.seed, 0)))
}

// saveOnFailure saves the crash images of a failed test for debugging.
func (rec recording) saveOnFailure(t *testing.T, crash crashPoint) {
	if !t.Failed() {
		return
	}
	dir, err := os.MkdirTemp("", "warren-crash-")
	if err != nil {
		t.Error(err)
	}
	for i, steps := range rec.nodes {
		summary, err := crash.writeCrashImage(steps, filepath.Join(dir, fmt.Sprint("node", i+1)))
		t.Logf("%s/node%d: %s (%v)", dir, i+1, summary, err)
	}
}

// recoverAndCheck starts the nodes on their crash images and checks that no confirmed message is lost.
func (rec recording) recoverAndCheck(t *testing.T, crash crashPoint, flags []string) {
	t.Cleanup(func() { rec.saveOnFailure(t, crash) })
	c := harness.New(t, len(rec.nodes), flags...)
	for i, steps := range rec.nodes {
		if _, err := crash.writeCrashImage(steps, c.Node(i+1).Dir()); err != nil {
			t.Fatal(err)
		}
	}
	for i := range rec.nodes {
		if i == initialMembers { // this node joined after bootstrap
			c.WaitReady()
		}
		c.Node(i + 1).Start()
	}
	c.WaitReady()
	ch := client.Channel(t, c.Node(1).URL())
	declareTopology(t, ch)
	if err := ch.Confirm(false); err != nil {
		t.Fatal(err)
	}
	publishConfirmed(t, ch, lastBody)
	rec.checkMessages(t, crash, ch, queue, nil)
	for i := range rec.nodes { // a replica reads its own files
		rec.checkMessages(t, crash, client.Channel(t, c.Node(i+1).URL()), stream, amqp091.Table{"x-stream-offset": "first"})
	}
}

// lastBody is published after a crash, to mark the end of the messages.
const lastBody = "the last one"

// checkMessages reads a queue or a stream, and verifies that it has exactly one copy of each message that was
// confirmed before the crash.
func (rec recording) checkMessages(t *testing.T, crash crashPoint, ch *amqp091.Channel, name string, args amqp091.Table) {
	if err := ch.Qos(len(rec.confirmed)+1, 0, false); err != nil {
		t.Fatal(err)
	}
	deliveries, err := ch.Consume(name, "", false, false, false, false, args)
	if err != nil {
		t.Fatal(err)
	}
	var got []string
	for d := range deliveries {
		if string(d.Body) == lastBody {
			break
		}
		got = append(got, string(d.Body))
	}
	for i, m := range rec.confirmed {
		if m.at.Before(crash.at) && (i >= len(got) || got[i] != m.body) {
			t.Fatalf("confirmed message %q is missing: %s has %q", m.body, name, got)
		}
	}
	slices.Sort(got)
	if len(slices.Compact(slices.Clone(got))) != len(got) {
		t.Errorf("%s has duplicates: %q", name, got)
	}
}
