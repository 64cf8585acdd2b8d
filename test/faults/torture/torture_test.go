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
)

// A node that is alone has all that it has confirmed, and is what it was, whatever
// moment of its life a crash ends: its first start, and the next ones.
func TestTortureOfOneNode(t *testing.T) {
	torture(t, 1, func(r *recorder) {
		n := r.cluster.Node(1)
		n.Start()
		r.cluster.WaitReady()
		r.declare()
		r.publish(1, 20)
		n.Kill()
		n.Start()
		r.cluster.WaitReady()
		r.publish(1, 10)
	}, "--join", "")
}

// So does a cluster whose nodes all lose their power at once: while they found it,
// while it elects new leaders, and while another node joins.
func TestTortureOfACluster(t *testing.T) {
	torture(t, initialMembers+1, func(r *recorder) {
		for i := range initialMembers {
			r.cluster.Node(i + 1).Start()
		}
		r.cluster.WaitReady()
		r.declare()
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
	initialMembers  = 3 // of a cluster
	parallelCrashes = 3 // crashes that are looked at side by side: nodes wait for much of their start
)

// torture records a life, and starts nodes on what crashes at any moment of it
// leave, until the time is up.
func torture(t *testing.T, n int, scenario func(*recorder), flags ...string) {
	harness.Binary(t) // or it is skipped
	if err := exec.Command("strace", "-f", "--seccomp-bpf", "-o", os.DevNull, "true").Run(); err != nil {
		t.Skipf("strace does not work here: %v", err)
	}
	var p recording
	t.Run("record", func(t *testing.T) { p = record(t, n, scenario, flags...) })
	if t.Failed() {
		return
	}
	moments := p.crashTimes()
	tried, l, end := 0, loss(rand.IntN(int(numLossModes))), time.Now().Add(testDuration(t))
	for time.Now().Before(end) && !t.Failed() {
		t.Run("crashes", func(t *testing.T) {
			for range parallelCrashes {
				c := crashPoint{at: moments[tried%len(moments)], loss: l, seed: rand.Uint64()}
				t.Run(fmt.Sprint(tried), func(t *testing.T) {
					t.Parallel()
					p.recoverAndCheck(t, c, flags)
				})
				tried++
			}
		})
		l = (l + 1) % numLossModes
	}
	t.Logf("%d crashes, and there are %d moments for one", tried, len(moments))
}

// crashPoint is a moment, and what is lost then.
type crashPoint struct {
	at   time.Time
	loss loss
	seed uint64
}

// crashTimes are all at which something changed on a disk, in no order. Each fourth
// is one at which a message has just been confirmed: then most can be missing.
func (p recording) crashTimes() (moments []time.Time) {
	for _, steps := range p.nodes {
		for _, s := range steps {
			if s.changes {
				moments = append(moments, s.at)
			}
		}
	}
	rand.Shuffle(len(moments), func(i, j int) { moments[i], moments[j] = moments[j], moments[i] })
	for i := 0; i < len(moments); i += 4 {
		moments = slices.Insert(moments, i, p.confirmed[rand.IntN(len(p.confirmed))].at.Add(time.Microsecond))
	}
	return moments
}

// writeCrashImage makes the folder of a node after a crash, and says what it did last.
func (c crashPoint) writeCrashImage(steps []step, dir string) (summary string, err error) {
	d, last := newDisk(), 0
	for ; last < len(steps) && !steps[last].at.After(c.at); last++ {
		steps[last].do(d)
	}
	summary = fmt.Sprintf("%s after step %d", c.loss, last)
	for _, s := range steps[max(0, last-5):last] {
		summary += "\n\t" + s.at.Format("05.000000 ") + s.text
	}
	return summary, d.writeCrashImage(dir, c.loss, rand.New(rand.NewPCG(c.seed, 0)))
}

// saveOnFailure keeps what a failed test began with for whoever looks into it.
func (p recording) saveOnFailure(t *testing.T, crash crashPoint) {
	if !t.Failed() {
		return
	}
	dir, err := os.MkdirTemp("", "warren-crash-")
	if err != nil {
		t.Error(err)
	}
	for i, steps := range p.nodes {
		summary, err := crash.writeCrashImage(steps, filepath.Join(dir, fmt.Sprint("node", i+1)))
		t.Logf("%s/node%d: %s (%v)", dir, i+1, summary, err)
	}
}

// recoverAndCheck starts the nodes on what a crash leaves, and checks that all is there.
func (p recording) recoverAndCheck(t *testing.T, crash crashPoint, flags []string) {
	t.Cleanup(func() { p.saveOnFailure(t, crash) })
	c := harness.New(t, len(p.nodes), flags...)
	for i, steps := range p.nodes {
		if _, err := crash.writeCrashImage(steps, c.Node(i+1).Dir()); err != nil {
			t.Fatal(err)
		}
	}
	for i := range p.nodes {
		if i == initialMembers { // it joined them
			c.WaitReady()
		}
		c.Node(i + 1).Start()
	}
	c.WaitReady()
	ch := channel(t, c.Node(1))
	declare(t, ch)
	if err := ch.Confirm(false); err != nil {
		t.Fatal(err)
	}
	publishConfirmed(t, ch, lastBody)
	p.check(t, crash, ch, queue, nil)
	for i := range p.nodes { // a replica reads its own files
		p.check(t, crash, channel(t, c.Node(i+1)), stream, amqp091.Table{"x-stream-offset": "first"})
	}
}

// lastBody is published after a crash, to mark the end of the messages.
const lastBody = "the last one"

// check reads a queue or a stream. It must have each message that was confirmed before the crash, once.
func (p recording) check(t *testing.T, crash crashPoint, ch *amqp091.Channel, name string, args amqp091.Table) {
	if err := ch.Qos(len(p.confirmed)+1, 0, false); err != nil {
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
	for i, m := range p.confirmed {
		if m.at.Before(crash.at) && (i >= len(got) || got[i] != m.body) {
			t.Fatalf("%q was confirmed, and %s has %q", m.body, name, got)
		}
	}
	if slices.Sort(got); len(slices.Compact(slices.Clone(got))) != len(got) {
		t.Errorf("%s has duplicates: %q", name, got)
	}
}
