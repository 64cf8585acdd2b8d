package broker

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"warren/broker/peer"
	"warren/fsm/meta"
	"warren/fsm/queue"
	"warren/internal/fields"
	"warren/internal/longtest"
	"warren/internal/testwait"
	"warren/mq"
)

// newRelocationCluster returns a cluster at a feature level that supports relocating queues.
func newRelocationCluster(t *testing.T, n, groups int) *testCluster {
	t.Helper()
	h := newPagingCluster(t, n, groups, 1<<20)
	if _, err := h.nodes[0].Propose(t.Context(), meta.SettingPut{Name: meta.LevelSetting, Value: fmt.Sprint(meta.LevelNewest)}); err != nil {
		t.Fatal(err)
	}
	return h
}

// iterations returns n, or less in short mode.
func iterations(n int) int {
	if !longtest.Enabled() {
		return n / 4
	}
	return n
}

// seedCount returns n, or in short mode just enough seeds to start on each of three nodes.
func seedCount(n int) int {
	if !longtest.Enabled() {
		return 3
	}
	return n
}

func (h *testCluster) groupOf(queue string) mq.GroupID {
	return h.nodes[0].View().Queue("/", queue).Group
}

// relocateQueue asks node to move a queue to a group.
func (h *testCluster) relocateQueue(t *testing.T, node *testNode, queue string, to mq.GroupID) error {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	return node.RelocateQueue(ctx, node.View().Queue("/", queue), to)
}

// workload runs publishers and consumers of one queue on all nodes, and checks what they observe.
type workload struct {
	t          *testing.T
	h          *testCluster
	stop       chan struct{}
	goroutines sync.WaitGroup

	nPublished, nSettled atomic.Int64

	mu                 sync.Mutex
	nSent              int
	nUnconfirmed       int
	settled            map[string]bool
	seen               map[string]bool
	seqs               map[string]map[int]mq.Seq // seqs of each publisher's messages
	violations         []string
	nStoppedPublishers int
}

func startQueueWorkload(t *testing.T, h *testCluster) *workload {
	w := &workload{t: t, h: h, stop: make(chan struct{}), settled: map[string]bool{}, seen: map[string]bool{}, seqs: map[string]map[int]mq.Seq{}}
	h.nodes[0].open(t).mustDeclare(t, durableQueue)
	for i, n := range h.nodes {
		w.startConsumer(n.open(t))
		w.startPublisher(n.open(t), fmt.Sprint("p", i))
	}
	return w
}

func (w *workload) startPublisher(c *client, name string) {
	w.goroutines.Go(func() {
		acks := newConfirms()
		n := 0
		for ; ; n++ {
			select {
			case <-w.stop:
				testwait.For(w.t, "all confirms", func() bool { return acks.count() == n })
				w.mu.Lock()
				defer w.mu.Unlock()
				w.nSent, w.nStoppedPublishers = w.nSent+n, w.nStoppedPublishers+1
				for i := range n {
					if o := acks.outcome(uint64(i + 1)); o != mq.Confirmed {
						w.nUnconfirmed++
					}
				}
				return
			default:
			}
			w.nPublished.Add(1)
			c.mustPublish(w.t, "q", fmt.Sprintf("%s/%d", name, n), acks, uint64(n+1))
			if n%10 == 9 {
				testwait.For(w.t, "the consumers to catch up", func() bool { return acks.count() > n-100 && w.unsettledCount() < 300 })
			}
		}
	})
}

// startConsumer starts a consumer that acks most deliveries and requeues the rest.
func (w *workload) startConsumer(c *client) {
	in := newInbox()
	c.mustConsume(w.t, mq.ConsumeSpec{Queue: "q", Prefetch: 20}, in)
	w.goroutines.Go(func() {
		done := 0
		for {
			ds := in.all()
			for _, d := range ds[done:] {
				c.Drained(d.Consumer, 1, len(d.Content))
				if rand.IntN(10) == 0 {
					w.recordDelivery(&d, false)
					c.settle(w.t, mq.Requeue, d)
				} else {
					w.recordDelivery(&d, true)
					c.settle(w.t, mq.Ack, d)
				}
			}
			done = len(ds)
			select {
			case <-in.changed:
			case <-time.After(5 * time.Millisecond):
				if w.isFinished() {
					return
				}
			}
		}
	})
}

func (w *workload) unsettledCount() int { return int(w.nPublished.Load()) - int(w.nSettled.Load()) }

// isFinished reports whether publishers have ended and everything was settled.
func (w *workload) isFinished() bool {
	select {
	case <-w.stop:
	default:
		return false
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.nStoppedPublishers == len(w.h.nodes) && len(w.settled) == w.nSent || len(w.violations) > 0
}

func (w *workload) recordDelivery(d *mq.Delivery, isAcked bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	body := string(d.Content.Body())
	name, number, _ := strings.Cut(body, "/")
	index := 0
	fmt.Sscan(number, &index)
	switch {
	case w.settled[body]:
		w.violations = append(w.violations, fmt.Sprintf("%s redelivered after it was settled", body))
	case w.seen[body] && !d.Redelivered:
		w.violations = append(w.violations, fmt.Sprintf("%s delivered twice without the redelivered flag", body))
	}
	if w.seqs[name] == nil {
		w.seqs[name] = map[int]mq.Seq{}
	}
	w.seqs[name][index] = d.Seq
	w.seen[body] = true
	w.settled[body] = isAcked
	if isAcked {
		w.nSettled.Add(1)
	} else {
		delete(w.settled, body)
	}
}

// stopAndVerify stops the publishers, waits until all messages are settled, and reports any violations.
func (w *workload) stopAndVerify() {
	w.t.Helper()
	close(w.stop)
	done := make(chan struct{})
	go func() {
		defer close(done)
		w.goroutines.Wait()
	}()
	select {
	case <-done:
	case <-time.After(time.Minute):
		w.mu.Lock()
		defer w.mu.Unlock()
		w.t.Fatalf("%d of %d messages were settled in time; %v", len(w.settled), w.nSent, w.violations)
	}
	if w.nUnconfirmed > 0 {
		w.t.Errorf("%d of %d messages were not confirmed", w.nUnconfirmed, w.nSent)
	}
	for name, seqs := range w.seqs {
		for at := 1; at < len(seqs); at++ {
			if seqs[at] <= seqs[at-1] {
				w.violations = append(w.violations, fmt.Sprintf("%s/%d overtook its predecessor", name, at))
			}
		}
	}
	if len(w.violations) > 0 {
		w.t.Errorf("%d violations; the first is: %s", len(w.violations), w.violations[0])
	}
}

func TestRelocateUnderLoad(t *testing.T) {
	h := newRelocationCluster(t, 3, 3)
	w := startQueueWorkload(t, h)
	for i := range iterations(30) {
		to := h.groupOf("q")%3 + 1
		if err := h.relocateQueue(t, h.nodes[i%3], "q", to); err != nil {
			t.Fatal(err)
		}
		if got := h.groupOf("q"); got != to {
			t.Fatalf("group = %d, want %d", got, to)
		}
	}
	w.stopAndVerify()
}

func TestRelocateDuringLeaderChanges(t *testing.T) {
	h := newRelocationCluster(t, 3, 3)
	w := startQueueWorkload(t, h)
	var leaderChanger sync.WaitGroup
	stop := make(chan struct{})
	leaderChanger.Go(func() {
		for i := 0; ; i++ {
			select {
			case <-stop:
				return
			case <-time.After(time.Duration(rand.IntN(60)) * time.Millisecond):
				h.setLeader(mq.GroupID(rand.IntN(3)+1), h.nodes[rand.IntN(3)])
			}
		}
	})
	succeeded, failed := 0, 0
	for i := range iterations(40) {
		if err := h.relocateQueue(t, h.nodes[i%3], "q", h.groupOf("q")%3+1); err == nil {
			succeeded++
		} else {
			failed++
		}
		for _, n := range h.nodes {
			_ = n.EndAbandoned(t.Context()) // retried in the next round
		}
	}
	close(stop)
	leaderChanger.Wait()
	testwait.For(t, "every attempt to end", func() bool {
		for _, n := range h.nodes {
			_ = n.EndAbandoned(t.Context())
		}
		return h.nodes[0].View().Queue("/", "q").Leaving == nil
	})
	w.stopAndVerify()
	t.Logf("%d relocations succeeded, %d failed", succeeded, failed)
}

func TestRelocateFailsWhileNodeUnreachable(t *testing.T) {
	h := newRelocationCluster(t, 3, 2)
	w := startQueueWorkload(t, h)
	h.disconnect(h.nodes[0], h.nodes[2])
	from := h.groupOf("q")
	if err := h.relocateQueue(t, h.nodes[0], "q", 3-from); err == nil || h.groupOf("q") != from {
		t.Errorf("relocated to group %d, although a node may have messages in transit: %v", h.groupOf("q"), err)
	}
	h.reconnect(h.nodes[0], h.nodes[2])
	testwait.For(t, "the relocation", func() bool { return h.relocateQueue(t, h.nodes[0], "q", 3-from) == nil })
	w.stopAndVerify()
}

func TestRelocateKeepsMessageState(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		h := newRelocationCluster(t, 2, 2)
		s := h.nodes[1].open(t)
		s.mustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true, Args: mq.Table{{Key: "x-max-priority", Value: int64(5)}}})
		acks := newConfirms()
		body := strings.Repeat("x", 1000)
		for i := range 3000 { // more than fits into memory
			s.mustPublish(t, "q", fmt.Sprint(i, body), acks, uint64(i+1))
		}
		testwait.For(t, "confirms", func() bool { return acks.count() == 3000 })
		before := h.nodes[0].View().Queue("/", "q")
		if err := h.relocateQueue(t, h.nodes[0], "q", 3-before.Group); err != nil {
			t.Fatal(err)
		}
		in := newInbox()
		s.mustConsume(t, mq.ConsumeSpec{Queue: "q", NoAck: true}, in)
		testwait.For(t, "all messages", func() bool {
			for _, d := range in.all() {
				s.Drained(d.Consumer, 1, len(d.Content))
			}
			return len(in.all()) == 3000
		})
		for i, d := range in.all() {
			if string(d.Content.Body()) != fmt.Sprint(i, body) || d.Redelivered {
				t.Fatalf("message %d is %.20q, redelivered %v", i, d.Content.Body(), d.Redelivered)
			}
		}
		for _, n := range h.nodes {
			testwait.For(t, "the former group to drop the messages", func() bool {
				q := n.state(t, before.Group).Queue(before.ID)
				return q.IsFrozen() && q.Count() == 0
			})
		}
	})
}

// The source and the destination are both relocated while dead letters are in transit.
func TestDeadLettersArriveOnceDuringRelocation(t *testing.T) {
	count := iterations(3000)
	h := newRelocationCluster(t, 3, 3)
	s := h.nodes[0].open(t)
	s.mustDeclare(t, mq.QueueDeclare{Name: "dead", Durable: true})
	s.mustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true, Args: mq.Table{
		{Key: "x-dead-letter-exchange", Value: ""}, {Key: "x-dead-letter-routing-key", Value: "dead"},
	}})
	in, dead, acks := newInbox(), newInbox(), newConfirms()
	deadConsumer, read := h.nodes[1].open(t), 0
	deadConsumer.mustConsume(t, mq.ConsumeSpec{Queue: "dead", NoAck: true}, dead)
	con := h.nodes[2].open(t)
	con.mustConsume(t, mq.ConsumeSpec{Queue: "q", Prefetch: 50}, in)
	stop, stopped := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(stopped)
		for i := 0; ; i++ {
			select {
			case <-stop:
				return
			default:
				queue := []string{"q", "dead"}[i%2]
				_ = h.relocateQueue(t, h.nodes[i%3], queue, h.groupOf(queue)%3+1) // fails if dead letters take too long
			}
		}
	}()
	seen := map[string]int{}
	settle := func() {
		ds := in.all()
		for _, d := range ds[len(seen):] {
			seen[string(d.Content.Body())]++
			if seen[string(d.Content.Body())] > 1 {
				t.Fatalf("%s redelivered after it was rejected", d.Content.Body())
			}
			con.Drained(d.Consumer, 1, len(d.Content))
			con.settle(t, mq.Discard, d)
		}
	}
	for i := range count {
		s.mustPublish(t, "q", fmt.Sprint(i), acks, uint64(i+1))
		settle()
	}
	testwait.For(t, "all messages to be rejected", func() bool { settle(); return len(seen) == count })
	close(stop)
	<-stopped
	testwait.For(t, "all dead letters", func() bool {
		read = deadConsumer.returnCredit(dead, read, 100)
		return len(dead.all()) >= count
	})
	got := map[string]bool{}
	for _, d := range dead.all() {
		if got[string(d.Content.Body())] {
			t.Fatalf("two dead letters of %s", d.Content.Body())
		}
		got[string(d.Content.Body())] = true
	}
}

// The relocation is delayed because one of the queue's own dead letters waits for capacity. It then succeeds
// or fails.
func TestDeadLetterOrderDuringRelocation(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		h := newRelocationCluster(t, 3, 3)
		s := h.nodes[0].open(t)
		s.mustDeclare(t, mq.QueueDeclare{Name: "full", Durable: true, Args: args("x-max-length", int32(1), "x-overflow", "reject-publish")})
		s.mustDeclare(t, mq.QueueDeclare{Name: "dead", Durable: true, Args: args("x-dead-letter-exchange", "", "x-dead-letter-routing-key", "full")})
		s.mustDeclare(t, mq.QueueDeclare{Name: "copy", Durable: true})
		s.mustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true, Args: args("x-dead-letter-exchange", "amq.fanout")})
		s.mustChange(t, mq.QueueBind{Queue: "dead", Exchange: "amq.fanout"}, mq.QueueBind{Queue: "copy", Exchange: "amq.fanout"})
		for _, queue := range []string{"q", "copy"} {
			if err := h.relocateQueue(t, h.nodes[0], queue, h.groupOf("dead")); err != nil {
				t.Fatal(err)
			}
		}
		for _, succeeds := range []bool{true, false} {
			s.publishTo(t, "", "full", "in the way", -1)
			s.publishTo(t, "", "dead", "rejected", -1)
			s.settle(t, mq.Discard, s.mustGet(t, "dead"))
			relocationDone := make(chan error, 1)
			go func() { relocationDone <- h.relocateQueue(t, h.nodes[0], "dead", h.groupOf("dead")%3+1) }()
			var want []string
			for i := range 80 {
				<-time.After(30 * time.Millisecond)
				want = append(want, fmt.Sprint(i))
				s.publishTo(t, "", "q", want[i], 1)
				if succeeds && i == 10 {
					s.getAll(t, "full")
				}
			}
			if err := <-relocationDone; (err == nil) != succeeds {
				t.Fatalf("want success = %v, got error %v", succeeds, err)
			}
			testwait.For(t, "the source queue to be empty", func() bool { return s.readyCount(t, "q") == 0 })
			for _, queue := range []string{"dead", "copy"} {
				if got := s.getAll(t, queue); !slices.Equal(got, want) {
					t.Errorf("relocated = %v: %s has %v, want all dead letters in order", succeeds, queue, got)
				}
			}
			s.getAll(t, "full")
		}
	})
}

// The last step is delayed: clients wait briefly, and the queue stays in its group.
func TestLateRelocationStepIsHarmless(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		h := newRelocationCluster(t, 3, 3)
		w := startQueueWorkload(t, h)
		var delayedFrame []byte
		var from, to mq.NodeID
		h.mu.Lock()
		h.dropFrame = func(a, b mq.NodeID, f []byte) bool {
			p := fields.Read(f)
			if delayedFrame != nil || p.Byte() != peer.FrameCall || p.Uint() == 0 || p.Byte() != peer.CallStep || p.Uint() == 0 || p.Uint() == 0 || queue.Step(p.Byte()) != queue.StepActivate {
				return false
			}
			delayedFrame, from, to = slices.Clone(f), a, b
			return true
		}
		h.mu.Unlock()
		next, began := h.groupOf("q")%3+1, time.Now()
		if err := h.relocateQueue(t, h.nodes[0], "q", next); err == nil || time.Since(began) > 10*time.Second {
			t.Errorf("the relocation ended after %s with %v, want an error within 10s", time.Since(began), err)
		}
		h.node(to).enqueueFrame(testFrame{from: from, frame: delayedFrame})
		testwait.For(t, "the relocation", func() bool { return h.relocateQueue(t, h.nodes[0], "q", next) == nil })
		w.stopAndVerify()
	})
}

// The old group's leader applies no metadata while the queue is relocated. The queue is then moved back.
func TestRelocateBackImmediately(t *testing.T) {
	h := newRelocationCluster(t, 3, 3)
	w := startQueueWorkload(t, h)
	first := h.groupOf("q")
	leader, _, _ := h.nodes[0].Leader(first)
	for range 5 {
		catchUp := h.lag(mq.MetadataGroup, h.node(leader))
		relocationDone := make(chan error, 1)
		go func() { relocationDone <- h.relocateQueue(t, h.nodes[0], "q", first%3+1) }()
		<-time.After(time.Duration(rand.IntN(30)) * time.Millisecond) // a random point in the relocation
		catchUp()
		if err := <-relocationDone; err != nil {
			t.Log(err)
			continue
		}
		testwait.For(t, "the relocation back", func() bool { return h.relocateQueue(t, h.nodes[1], "q", first) == nil })
	}
	w.stopAndVerify()
}

func TestRelocateDoesNotFlagUndeliveredMessages(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		h := newRelocationCluster(t, 2, 2)
		s := h.nodes[1].open(t)
		s.mustDeclare(t, durableQueue)
		first, acks := newInbox(), newConfirms()
		s.mustConsume(t, mq.ConsumeSpec{Queue: "q", Prefetch: 1}, first)
		for i := range 10 {
			s.mustPublish(t, "q", fmt.Sprint(i), acks, uint64(i+1))
		}
		testwait.For(t, "the first message", func() bool { return len(first.all()) == 1 })
		if err := h.relocateQueue(t, h.nodes[0], "q", 3-h.groupOf("q")); err != nil {
			t.Fatal(err)
		}
		rest := newInbox()
		s.mustConsume(t, mq.ConsumeSpec{Queue: "q", NoAck: true}, rest)
		testwait.For(t, "the remaining messages", func() bool { return len(rest.all()) == 9 })
		for _, d := range rest.all() {
			if d.Redelivered {
				t.Errorf("message %s was never delivered, and is flagged as redelivered", d.Content.Body())
			}
		}
	})
}

// The queue's leader resumes delivery before the client's node learns that the relocation failed.
func TestAckDuringFailedRelocationSurvivesClose(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		h := newRelocationCluster(t, 3, 2)
		s := h.nodes[0].open(t)
		s.mustDeclare(t, mq.QueueDeclare{Name: "full", Durable: true, Args: args("x-max-length", int32(0), "x-overflow", "reject-publish")})
		s.mustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true, Args: args("x-dead-letter-exchange", "", "x-dead-letter-routing-key", "full")})
		s.publishTo(t, "", "q", "rejected", -1)
		s.publishTo(t, "", "q", "acked", -1)
		home, in := h.nodes[2], newInbox()
		worker := home.open(t)
		worker.mustConsume(t, mq.ConsumeSpec{Queue: "q", Prefetch: 10}, in)
		testwait.For(t, "deliveries", func() bool { return len(in.all()) == 2 })
		worker.settle(t, mq.Discard, in.all()[0]) // the pending dead letter blocks the relocation

		relocationDone := make(chan error, 1)
		go func() { relocationDone <- h.relocateQueue(t, h.nodes[0], "q", 3-h.groupOf("q")) }()
		<-time.After(time.Second) // all nodes now hold back operations for the queue
		worker.settle(t, mq.Ack, in.all()[1])
		catchUp := h.lag(mq.MetadataGroup, home)
		defer catchUp()
		closed := make(chan error, 1)
		go func() { closed <- worker.Close() }()
		testwait.For(t, "the end of the attempt", func() bool { return h.nodes[0].View().Queue("/", "q").Leaving == nil })
		otherInbox := newInbox()
		s.mustConsume(t, mq.ConsumeSpec{Queue: "q"}, otherInbox)
		<-time.After(time.Second)
		catchUp()
		if err := <-closed; err != nil {
			t.Error(err)
		}
		if err := <-relocationDone; err == nil {
			t.Error("the relocation succeeded")
		}
		<-time.After(time.Second)
		for _, d := range otherInbox.all() {
			t.Errorf("%q was redelivered", d.Content.Body())
		}
	})
}
