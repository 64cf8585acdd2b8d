package transfer

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"warren/broker/brokertest"
	"warren/broker/peer"
	"warren/fsm/queue"
	"warren/internal/fields"
	"warren/internal/longtest"
	"warren/internal/testwait"
	"warren/mq"
)

// seedCount returns n, or in short mode just enough seeds to start on each of three nodes.
func seedCount(n int) int {
	if !longtest.Enabled() {
		return 3
	}
	return n
}

// workload runs publishers and consumers of one queue on all nodes, and checks what they observe.
type workload struct {
	t          *testing.T
	h          *brokertest.Cluster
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

func startQueueWorkload(t *testing.T, h *brokertest.Cluster) *workload {
	w := &workload{t: t, h: h, stop: make(chan struct{}), settled: map[string]bool{}, seen: map[string]bool{}, seqs: map[string]map[int]mq.Seq{}}
	h.Nodes[0].Connect(t).MustDeclare(t, brokertest.DurableQueue)
	for i, n := range h.Nodes {
		w.startConsumer(n.Connect(t))
		w.startPublisher(n.Connect(t), fmt.Sprint("p", i))
	}
	return w
}

func (w *workload) startPublisher(c *brokertest.Client, name string) {
	w.goroutines.Go(func() {
		acks := brokertest.NewConfirms()
		n := 0
		for ; ; n++ {
			select {
			case <-w.stop:
				testwait.For(w.t, "all confirms", func() bool { return acks.Count() == n })
				w.mu.Lock()
				defer w.mu.Unlock()
				w.nSent, w.nStoppedPublishers = w.nSent+n, w.nStoppedPublishers+1
				for i := range n {
					if o := acks.Outcome(uint64(i + 1)); o != mq.Confirmed {
						w.nUnconfirmed++
					}
				}
				return
			default:
			}
			w.nPublished.Add(1)
			c.MustPublish(w.t, "q", fmt.Sprintf("%s/%d", name, n), acks, uint64(n+1))
			if n%10 == 9 {
				testwait.For(w.t, "the consumers to catch up", func() bool { return acks.Count() > n-100 && w.unsettledCount() < 300 })
			}
		}
	})
}

// startConsumer starts a consumer that acks most deliveries and requeues the rest.
func (w *workload) startConsumer(c *brokertest.Client) {
	in := brokertest.NewInbox()
	c.MustConsume(w.t, mq.ConsumeSpec{Queue: "q", Prefetch: 20}, in)
	w.goroutines.Go(func() {
		done := 0
		for {
			ds := in.All()
			for _, d := range ds[done:] {
				c.Drained(d.Consumer, 1, len(d.Content))
				if rand.IntN(10) == 0 {
					w.recordDelivery(&d, false)
					c.MustSettle(w.t, mq.Requeue, d)
				} else {
					w.recordDelivery(&d, true)
					c.MustSettle(w.t, mq.Ack, d)
				}
			}
			done = len(ds)
			select {
			case <-in.Changed:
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
	return w.nStoppedPublishers == len(w.h.Nodes) && len(w.settled) == w.nSent || len(w.violations) > 0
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
	h := brokertest.NewRelocationCluster(t, 3, 3)
	w := startQueueWorkload(t, h)
	for i := range brokertest.Iterations(30) {
		to := h.GroupOf("q")%3 + 1
		if err := h.RelocateQueue(t, h.Nodes[i%3], "q", to); err != nil {
			t.Fatal(err)
		}
		if got := h.GroupOf("q"); got != to {
			t.Fatalf("group = %d, want %d", got, to)
		}
	}
	w.stopAndVerify()
}

func TestRelocateDuringLeaderChanges(t *testing.T) {
	h := brokertest.NewRelocationCluster(t, 3, 3)
	w := startQueueWorkload(t, h)
	var leaderChanger sync.WaitGroup
	stop := make(chan struct{})
	leaderChanger.Go(func() {
		for i := 0; ; i++ {
			select {
			case <-stop:
				return
			case <-time.After(time.Duration(rand.IntN(60)) * time.Millisecond):
				h.SetLeader(mq.GroupID(rand.IntN(3)+1), h.Nodes[rand.IntN(3)])
			}
		}
	})
	succeeded, failed := 0, 0
	for i := range brokertest.Iterations(40) {
		if err := h.RelocateQueue(t, h.Nodes[i%3], "q", h.GroupOf("q")%3+1); err == nil {
			succeeded++
		} else {
			failed++
		}
		for _, n := range h.Nodes {
			_ = n.EndAbandoned(t.Context()) // retried in the next round
		}
	}
	close(stop)
	leaderChanger.Wait()
	testwait.For(t, "every attempt to end", func() bool {
		for _, n := range h.Nodes {
			_ = n.EndAbandoned(t.Context())
		}
		return h.Nodes[0].View().Queue("/", "q").Leaving == nil
	})
	w.stopAndVerify()
	t.Logf("%d relocations succeeded, %d failed", succeeded, failed)
}

func TestRelocateFailsWhileNodeUnreachable(t *testing.T) {
	h := brokertest.NewRelocationCluster(t, 3, 2)
	w := startQueueWorkload(t, h)
	h.Disconnect(h.Nodes[0], h.Nodes[2])
	from := h.GroupOf("q")
	if err := h.RelocateQueue(t, h.Nodes[0], "q", 3-from); err == nil || h.GroupOf("q") != from {
		t.Errorf("relocated to group %d, although a node may have messages in transit: %v", h.GroupOf("q"), err)
	}
	h.Reconnect(h.Nodes[0], h.Nodes[2])
	testwait.For(t, "the relocation", func() bool { return h.RelocateQueue(t, h.Nodes[0], "q", 3-from) == nil })
	w.stopAndVerify()
}

func TestRelocateKeepsMessageState(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.NewRelocationCluster(t, 2, 2)
		s := h.Nodes[1].Connect(t)
		s.MustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true, Args: mq.Table{{Key: "x-max-priority", Value: int64(5)}}})
		acks := brokertest.NewConfirms()
		body := strings.Repeat("x", 1000)
		for i := range 3000 { // more than fits into memory
			s.MustPublish(t, "q", fmt.Sprint(i, body), acks, uint64(i+1))
		}
		testwait.For(t, "confirms", func() bool { return acks.Count() == 3000 })
		before := h.Nodes[0].View().Queue("/", "q")
		if err := h.RelocateQueue(t, h.Nodes[0], "q", 3-before.Group); err != nil {
			t.Fatal(err)
		}
		in := brokertest.NewInbox()
		s.MustConsume(t, mq.ConsumeSpec{Queue: "q", NoAck: true}, in)
		testwait.For(t, "all messages", func() bool {
			for _, d := range in.All() {
				s.Drained(d.Consumer, 1, len(d.Content))
			}
			return len(in.All()) == 3000
		})
		for i, d := range in.All() {
			if string(d.Content.Body()) != fmt.Sprint(i, body) || d.Redelivered {
				t.Fatalf("message %d is %.20q, redelivered %v", i, d.Content.Body(), d.Redelivered)
			}
		}
		for _, n := range h.Nodes {
			testwait.For(t, "the former group to drop the messages", func() bool {
				q := n.State(t, before.Group).Queue(before.ID)
				return q.IsFrozen() && q.Count() == 0
			})
		}
	})
}

// The source and the destination are both relocated while dead letters are in transit.
func TestDeadLettersArriveOnceDuringRelocation(t *testing.T) {
	count := brokertest.Iterations(3000)
	h := brokertest.NewRelocationCluster(t, 3, 3)
	s := h.Nodes[0].Connect(t)
	s.MustDeclare(t, mq.QueueDeclare{Name: "dead", Durable: true})
	s.MustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true, Args: mq.Table{
		{Key: "x-dead-letter-exchange", Value: ""}, {Key: "x-dead-letter-routing-key", Value: "dead"},
	}})
	in, dead, acks := brokertest.NewInbox(), brokertest.NewInbox(), brokertest.NewConfirms()
	deadConsumer, read := h.Nodes[1].Connect(t), 0
	deadConsumer.MustConsume(t, mq.ConsumeSpec{Queue: "dead", NoAck: true}, dead)
	con := h.Nodes[2].Connect(t)
	con.MustConsume(t, mq.ConsumeSpec{Queue: "q", Prefetch: 50}, in)
	stop, stopped := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(stopped)
		for i := 0; ; i++ {
			select {
			case <-stop:
				return
			default:
				queue := []string{"q", "dead"}[i%2]
				_ = h.RelocateQueue(t, h.Nodes[i%3], queue, h.GroupOf(queue)%3+1) // fails if dead letters take too long
			}
		}
	}()
	seen := map[string]int{}
	settle := func() {
		ds := in.All()
		for _, d := range ds[len(seen):] {
			seen[string(d.Content.Body())]++
			if seen[string(d.Content.Body())] > 1 {
				t.Fatalf("%s redelivered after it was rejected", d.Content.Body())
			}
			con.Drained(d.Consumer, 1, len(d.Content))
			con.MustSettle(t, mq.Discard, d)
		}
	}
	for i := range count {
		s.MustPublish(t, "q", fmt.Sprint(i), acks, uint64(i+1))
		settle()
	}
	testwait.For(t, "all messages to be rejected", func() bool { settle(); return len(seen) == count })
	close(stop)
	<-stopped
	testwait.For(t, "all dead letters", func() bool {
		read = deadConsumer.ReturnCredit(dead, read, 100)
		return len(dead.All()) >= count
	})
	got := map[string]bool{}
	for _, d := range dead.All() {
		if got[string(d.Content.Body())] {
			t.Fatalf("two dead letters of %s", d.Content.Body())
		}
		got[string(d.Content.Body())] = true
	}
}

// The relocation is delayed because one of the queue's own dead letters waits for capacity. It then succeeds
// or fails.
func TestDeadLetterOrderDuringRelocation(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.NewRelocationCluster(t, 3, 3)
		s := h.Nodes[0].Connect(t)
		s.MustDeclare(t, mq.QueueDeclare{Name: "full", Durable: true, Args: brokertest.Args("x-max-length", int32(1), "x-overflow", "reject-publish")})
		s.MustDeclare(t, mq.QueueDeclare{Name: "dead", Durable: true, Args: brokertest.Args("x-dead-letter-exchange", "", "x-dead-letter-routing-key", "full")})
		s.MustDeclare(t, mq.QueueDeclare{Name: "copy", Durable: true})
		s.MustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true, Args: brokertest.Args("x-dead-letter-exchange", "amq.fanout")})
		s.MustChange(t, mq.QueueBind{Queue: "dead", Exchange: "amq.fanout"}, mq.QueueBind{Queue: "copy", Exchange: "amq.fanout"})
		for _, queue := range []string{"q", "copy"} {
			if err := h.RelocateQueue(t, h.Nodes[0], queue, h.GroupOf("dead")); err != nil {
				t.Fatal(err)
			}
		}
		for _, succeeds := range []bool{true, false} {
			s.PublishTo(t, "", "full", "in the way", -1)
			s.PublishTo(t, "", "dead", "rejected", -1)
			s.MustSettle(t, mq.Discard, s.MustGet(t, "dead"))
			relocationDone := make(chan error, 1)
			go func() { relocationDone <- h.RelocateQueue(t, h.Nodes[0], "dead", h.GroupOf("dead")%3+1) }()
			var want []string
			for i := range 80 {
				<-time.After(30 * time.Millisecond)
				want = append(want, fmt.Sprint(i))
				s.PublishTo(t, "", "q", want[i], 1)
				if succeeds && i == 10 {
					s.GetAll(t, "full")
				}
			}
			if err := <-relocationDone; (err == nil) != succeeds {
				t.Fatalf("want success = %v, got error %v", succeeds, err)
			}
			testwait.For(t, "the source queue to be empty", func() bool { return s.ReadyCount(t, "q") == 0 })
			for _, queue := range []string{"dead", "copy"} {
				if got := s.GetAll(t, queue); !slices.Equal(got, want) {
					t.Errorf("relocated = %v: %s has %v, want all dead letters in order", succeeds, queue, got)
				}
			}
			s.GetAll(t, "full")
		}
	})
}

// The last step is delayed: clients wait briefly, and the queue stays in its group.
func TestLateRelocationStepIsHarmless(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.NewRelocationCluster(t, 3, 3)
		w := startQueueWorkload(t, h)
		var delayedFrame []byte
		var from, to mq.NodeID
		h.Mu.Lock()
		h.DropFrame = func(a, b mq.NodeID, f []byte) bool {
			p := fields.Read(f)
			if delayedFrame != nil || p.Byte() != peer.FrameCall || p.Uint() == 0 || p.Byte() != peer.CallStep.Number() || p.Uint() == 0 || p.Uint() == 0 || queue.Step(p.Byte()) != queue.StepActivate {
				return false
			}
			delayedFrame, from, to = slices.Clone(f), a, b
			return true
		}
		h.Mu.Unlock()
		next, began := h.GroupOf("q")%3+1, time.Now()
		if err := h.RelocateQueue(t, h.Nodes[0], "q", next); err == nil || time.Since(began) > 10*time.Second {
			t.Errorf("the relocation ended after %s with %v, want an error within 10s", time.Since(began), err)
		}
		h.Node(to).EnqueueFrame(brokertest.Frame{From: from, Frame: delayedFrame})
		testwait.For(t, "the relocation", func() bool { return h.RelocateQueue(t, h.Nodes[0], "q", next) == nil })
		w.stopAndVerify()
	})
}

// The old group's leader applies no metadata while the queue is relocated. The queue is then moved back.
func TestRelocateBackImmediately(t *testing.T) {
	h := brokertest.NewRelocationCluster(t, 3, 3)
	w := startQueueWorkload(t, h)
	first := h.GroupOf("q")
	leader, _, _ := h.Nodes[0].Leader(first)
	for range 5 {
		catchUp := h.Lag(mq.MetadataGroup, h.Node(leader))
		relocationDone := make(chan error, 1)
		go func() { relocationDone <- h.RelocateQueue(t, h.Nodes[0], "q", first%3+1) }()
		<-time.After(time.Duration(rand.IntN(30)) * time.Millisecond) // a random point in the relocation
		catchUp()
		if err := <-relocationDone; err != nil {
			t.Log(err)
			continue
		}
		testwait.For(t, "the relocation back", func() bool { return h.RelocateQueue(t, h.Nodes[1], "q", first) == nil })
	}
	w.stopAndVerify()
}

func TestRelocateDoesNotFlagUndeliveredMessages(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.NewRelocationCluster(t, 2, 2)
		s := h.Nodes[1].Connect(t)
		s.MustDeclare(t, brokertest.DurableQueue)
		first, acks := brokertest.NewInbox(), brokertest.NewConfirms()
		s.MustConsume(t, mq.ConsumeSpec{Queue: "q", Prefetch: 1}, first)
		for i := range 10 {
			s.MustPublish(t, "q", fmt.Sprint(i), acks, uint64(i+1))
		}
		testwait.For(t, "the first message", func() bool { return len(first.All()) == 1 })
		if err := h.RelocateQueue(t, h.Nodes[0], "q", 3-h.GroupOf("q")); err != nil {
			t.Fatal(err)
		}
		rest := brokertest.NewInbox()
		s.MustConsume(t, mq.ConsumeSpec{Queue: "q", NoAck: true}, rest)
		testwait.For(t, "the remaining messages", func() bool { return len(rest.All()) == 9 })
		for _, d := range rest.All() {
			if d.Redelivered {
				t.Errorf("message %s was never delivered, and is flagged as redelivered", d.Content.Body())
			}
		}
	})
}

// The queue's leader resumes delivery before the client's node learns that the relocation failed.
func TestAckDuringFailedRelocationSurvivesClose(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.NewRelocationCluster(t, 3, 2)
		s := h.Nodes[0].Connect(t)
		s.MustDeclare(t, mq.QueueDeclare{Name: "full", Durable: true, Args: brokertest.Args("x-max-length", int32(0), "x-overflow", "reject-publish")})
		s.MustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true, Args: brokertest.Args("x-dead-letter-exchange", "", "x-dead-letter-routing-key", "full")})
		s.PublishTo(t, "", "q", "rejected", -1)
		s.PublishTo(t, "", "q", "acked", -1)
		home, in := h.Nodes[2], brokertest.NewInbox()
		worker := home.Connect(t)
		worker.MustConsume(t, mq.ConsumeSpec{Queue: "q", Prefetch: 10}, in)
		testwait.For(t, "deliveries", func() bool { return len(in.All()) == 2 })
		worker.MustSettle(t, mq.Discard, in.All()[0]) // the pending dead letter blocks the relocation

		relocationDone := make(chan error, 1)
		go func() { relocationDone <- h.RelocateQueue(t, h.Nodes[0], "q", 3-h.GroupOf("q")) }()
		<-time.After(time.Second) // all nodes now hold back operations for the queue
		worker.MustSettle(t, mq.Ack, in.All()[1])
		catchUp := h.Lag(mq.MetadataGroup, home)
		defer catchUp()
		closed := make(chan error, 1)
		go func() { closed <- worker.Close() }()
		testwait.For(t, "the end of the attempt", func() bool { return h.Nodes[0].View().Queue("/", "q").Leaving == nil })
		otherInbox := brokertest.NewInbox()
		s.MustConsume(t, mq.ConsumeSpec{Queue: "q"}, otherInbox)
		<-time.After(time.Second)
		catchUp()
		if err := <-closed; err != nil {
			t.Error(err)
		}
		if err := <-relocationDone; err == nil {
			t.Error("the relocation succeeded")
		}
		<-time.After(time.Second)
		for _, d := range otherInbox.All() {
			t.Errorf("%q was redelivered", d.Content.Body())
		}
	})
}
