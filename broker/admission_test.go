package broker

import (
	"fmt"
	"math/rand/v2"
	"strconv"
	"strings"
	"testing"

	"warren/broker/peer"
	"warren/broker/route/address"
	"warren/internal/testwait"
	"warren/mq"
)

// declareRejectPublish declares "q" with x-overflow=reject-publish.
func (s *client) declareRejectPublish(t *testing.T, extraArgs ...any) {
	t.Helper()
	s.mustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true, Args: args(append(extraArgs, "x-overflow", "reject-publish")...)})
}

// publishAll publishes the messages in one batch and returns their outcomes.
func (s *client) publishAll(t *testing.T, exchange, key string, bodies ...string) []mq.Outcome {
	t.Helper()
	acks := newConfirms()
	for i, body := range bodies {
		content := append(mq.NewContent(exchange, key, []byte{0, 0}, len(body)), body...)
		o, err := s.Publish(t.Context(), &mq.Publish{Content: content, ExpirationMs: -1, Confirm: acks, Tag: uint64(i)})
		if err != nil || o != mq.Pending {
			t.Fatalf("publish: %v, %v", o, err)
		}
	}
	s.Flush()
	testwait.For(t, "all confirms", func() bool { return acks.count() == len(bodies) })
	out := make([]mq.Outcome, len(bodies))
	for i := range out {
		out[i] = acks.outcome(uint64(i))
	}
	return out
}

// outcomeString formats each outcome as one character.
func outcomeString(os []mq.Outcome) string {
	var b strings.Builder
	for _, o := range os {
		b.WriteString(map[mq.Outcome]string{mq.Confirmed: "+", mq.Refused: "-", mq.Rejected: "!"}[o])
	}
	return b.String()
}

func TestRejectPublishLimits(t *testing.T) {
	for _, c := range []struct {
		name   string
		args   mq.Table
		bodies string
		want   string
	}{
		{"messages", args("x-max-length", int32(3)), "a b c d e", "+++--"},
		{"byte limit", args("x-max-length-bytes", int32(4)), "aa bbb cc d", "+-+-"},
		{"message equals the byte limit", args("x-max-length-bytes", int32(4)), "aaaa b", "+-"},
		{"lower of both limits applies", args("x-max-length-bytes", int32(4), "x-max-length", int32(2)), "a b c", "++-"},
		{"zero limit", args("x-max-length", int32(0)), "a b", "--"},
		{"message exceeds the limit", args("x-max-length-bytes", int32(2)), "aaa bb", "-+"},
		{"no limit", args(), "a b c", "+++"},
	} {
		for _, durable := range []bool{true, false} {
			for _, overflow := range []string{"reject-publish", "reject-publish-dlx"} {
				t.Run(fmt.Sprint(c.name, durable, overflow), func(t *testing.T) {
					h := newCluster(t, 3, 1)
					s := h.nodes[1].open(t)
					s.mustDeclare(t, mq.QueueDeclare{Name: "q", Durable: durable, Args: append(args("x-overflow", overflow), c.args...)})
					bodies := strings.Fields(c.bodies)
					// The result must be the same for one batch and for single publishes.
					batchOutcomes := outcomeString(s.publishAll(t, "", "q", bodies...))
					if _, err := s.Change(t.Context(), mq.QueuePurge{Name: "q"}); err != nil {
						t.Fatal(err)
					}
					var singleOutcomes string
					for _, b := range bodies {
						singleOutcomes += outcomeString(s.publishAll(t, "", "q", b))
					}
					if batchOutcomes != c.want || singleOutcomes != c.want {
						t.Fatalf("outcomes = %s in one batch and %s for single publishes, want %s", batchOutcomes, singleOutcomes, c.want)
					}
					if n := s.readyCount(t, "q"); n != uint32(strings.Count(c.want, "+")) {
						t.Fatalf("%d messages ready, want one per confirm", n)
					}
				})
			}
		}
	}
}

func TestUnackedDoesNotCountForRejectPublish(t *testing.T) {
	for _, a := range []mq.Table{args("x-max-length", int32(2)), args("x-max-length-bytes", int32(2))} {
		h := newCluster(t, 3, 1)
		s := h.nodes[2].open(t)
		s.mustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true, Args: append(a, args("x-overflow", "reject-publish")...)})
		if got := outcomeString(s.publishAll(t, "", "q", "0", "1", "2")); got != "++-" {
			t.Fatal(got)
		}
		d := s.mustGet(t, "q")
		if got := outcomeString(s.publishAll(t, "", "q", "3", "4")); got != "+-" {
			t.Fatal(got)
		}
		s.settle(t, mq.Requeue, d)
		testwait.For(t, "the requeue", func() bool { return s.readyCount(t, "q") == 3 })
		// No confirmed message is dropped, so two messages must be removed before a new one fits.
		if got := outcomeString(s.publishAll(t, "", "q", "5")); got != "-" {
			t.Fatal(got)
		}
		s.settle(t, mq.Ack, s.mustGet(t, "q"), s.mustGet(t, "q"))
		if got := outcomeString(s.publishAll(t, "", "q", "6", "7")); got != "+-" {
			t.Fatal(got)
		}
	}
}

func TestDeliverableMessagesNeedNoCapacity(t *testing.T) {
	for _, singleActive := range []bool{false, true} {
		h := newCluster(t, 3, 1)
		s := h.nodes[1].open(t)
		s.declareRejectPublish(t, "x-max-length", int32(3), "x-single-active-consumer", singleActive)
		in := newInbox()
		s.mustConsume(t, mq.ConsumeSpec{Queue: "q", Prefetch: 2}, in)
		if got := outcomeString(s.publishAll(t, "", "q", strings.Fields("a b c d e f g")...)); got != "+++++--" {
			t.Fatal(got)
		}
		testwait.For(t, "deliveries", func() bool { return len(in.all()) == 2 })
		s.settle(t, mq.Ack, in.all()...)
		testwait.For(t, "deliveries", func() bool { return len(in.all()) == 4 })
		if got := outcomeString(s.publishAll(t, "", "q", strings.Fields("h i j")...)); got != "++-" {
			t.Fatal(got)
		}
	}
}

func TestFanoutWithFullQueueRefuses(t *testing.T) {
	h := newCluster(t, 3, 2)
	h.awaitLeaders(t)
	s := h.nodes[2].open(t)
	for i, name := range []string{"here", "there"} {
		o := h.nodes[i].open(t)
		o.mustDeclare(t, mq.QueueDeclare{Name: name, Durable: true})
		o.mustDeclare(t, mq.QueueDeclare{Name: name + "-full", Durable: true, Args: args("x-max-length", int32(1+i), "x-overflow", "reject-publish")})
		for _, q := range []string{name, name + "-full"} {
			if _, err := s.Change(t.Context(), mq.QueueBind{Queue: q, Exchange: "amq.fanout"}); err != nil {
				t.Fatal(err)
			}
		}
	}
	if got := outcomeString(s.publishAll(t, "amq.fanout", "", "0", "1", "2")); got != "+--" {
		t.Fatal(got)
	}
	for name, want := range map[string]uint32{"here": 3, "there": 3, "here-full": 1, "there-full": 2} {
		if n := s.readyCount(t, name); n != want {
			t.Errorf("%s has %d, want %d", name, n, want)
		}
	}
}

func TestRefusedWithoutConfirmIsDropped(t *testing.T) {
	h := newCluster(t, 3, 1)
	s := h.nodes[1].open(t)
	s.declareRejectPublish(t, "x-max-length", int32(1))
	for range 5 {
		s.mustPublish(t, "q", "m", nil, 0)
	}
	if n := s.readyCount(t, "q"); n != 1 {
		t.Fatalf("%d messages ready, want 1", n)
	}
	if n := h.nodes[0].Shard(1).Stats().Refused; n != 4 {
		t.Fatalf("%d messages refused, want 4", n)
	}
}

func TestRejectPublishDLX(t *testing.T) {
	h := newCluster(t, 3, 2)
	setUpDeadLettering(t, h, "x-max-length", int32(2), "x-overflow", "reject-publish-dlx")
	s := h.nodes[2].open(t)
	if got := outcomeString(s.publishAll(t, "", "q", "0", "1", "2", "3", "4")); got != "++---" {
		t.Fatal(got)
	}
	testwait.For(t, "dead letters", func() bool { return s.readyCount(t, "dead") == 3 })
	for _, want := range []string{"2", "3", "4"} {
		d := s.mustGet(t, "dead")
		wantDeath(t, d, "q", address.MaxLength, 1)
		if string(d.Content.Body()) != want {
			t.Fatalf("got %q, want %q", d.Content.Body(), want)
		}
	}
	testwait.For(t, "the handovers to finish", func() bool {
		st, err := h.nodes[0].Stat(t.Context(), h.nodes[0].View().Queue("/", "q"))
		return err == nil && st == peer.QueueStat{Ready: 2}
	})
	if d := s.mustGet(t, "q"); string(d.Content.Body()) != "0" {
		t.Fatalf("body = %q, want %q", d.Content.Body(), "0")
	}
}

func TestNewLeaderDeadLettersRefusedMessages(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		h := newCluster(t, 3, 2)
		setUpDeadLettering(t, h, "x-max-length", int32(1), "x-overflow", "reject-publish-dlx")
		s := h.nodes[2].open(t)
		h.removeLeader(2) // no dead letter can arrive
		if got := outcomeString(s.publishAll(t, "", "q", "0", "1", "2")); got != "+--" {
			t.Fatal(got)
		}
		h.crash(h.nodes[0]) // its pending dead letters are lost with it
		h.setLeader(mq.MetadataGroup, h.nodes[1])
		h.setLeader(1, h.nodes[1])
		h.setLeader(2, h.nodes[2])
		testwait.For(t, "dead letters from the unused source queue", func() bool { return s.readyCount(t, "dead") == 2 })
		wantDeath(t, s.mustGet(t, "dead"), "q", address.MaxLength, 1)
		in := newInbox()
		s.mustConsume(t, mq.ConsumeSpec{Queue: "q", NoAck: true}, in)
		testwait.For(t, "delivery", func() bool { return len(in.all()) == 1 })
		if got := in.all(); len(got) != 1 || string(got[0].Content.Body()) != "0" {
			t.Fatalf("got %d deliveries, want only the accepted message", len(got))
		}
	})
}

// The results of a batch are lost with the leader. The next leader must return the same results.
func TestRefusalsRepeatedAfterFailover(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		for _, fromSnapshot := range []bool{false, true} {
			h := newCluster(t, 3, 1)
			s := h.nodes[2].open(t)
			s.declareRejectPublish(t, "x-max-length", int32(2))
			s.publishTo(t, "", "q", "first", -1)
			resume := h.nodes[2].pause() // the publisher's node receives no results
			defer resume()
			acks := newConfirms()
			for i := range 4 { // as one batch
				p := &mq.Publish{Content: mq.NewContent("", "q", []byte{0, 0}, 0), ExpirationMs: -1, Confirm: acks, Tag: uint64(i)}
				if _, err := s.Publish(t.Context(), p); err != nil {
					t.Fatal(err)
				}
			}
			s.Flush()
			q := h.nodes[0].View().Queue("/", "q").ID
			testwait.For(t, "the refusals to be committed", func() bool { return h.nodes[0].Shard(1).Stats().Refused == 3 && h.nodes[0].Shard(1).Stat(q).Ready == 2 })
			// Refusals are final, even though the purge frees capacity.
			if _, err := h.nodes[0].open(t).Change(t.Context(), mq.QueuePurge{Name: "q"}); err != nil {
				t.Fatal(err)
			}
			if fromSnapshot {
				h.restoreFromOwnSnapshot(1, h.nodes[1])
			}
			h.nodes[2].mu.Lock()
			h.nodes[2].inbox = nil // drop the results too
			h.nodes[2].mu.Unlock()
			h.setLeader(1, h.nodes[1])
			resume()
			testwait.For(t, "all confirms", func() bool { return acks.count() == 4 })
			got := outcomeString([]mq.Outcome{acks.outcome(0), acks.outcome(1), acks.outcome(2), acks.outcome(3)})
			if got != "+---" {
				t.Fatalf("restored=%v: outcomes = %s, want +---", fromSnapshot, got)
			}
		}
	})
}

func TestAdmissionWaitsForResumes(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		h := newCluster(t, 3, 1)
		s, consumer := h.nodes[1].open(t), h.nodes[2].open(t)
		s.declareRejectPublish(t, "x-max-length", int32(2))
		if got := outcomeString(s.publishAll(t, "", "q", "0", "1")); got != "++" {
			t.Fatal(got)
		}
		held := []mq.Delivery{consumer.mustGet(t, "q"), consumer.mustGet(t, "q")}
		resume := h.nodes[2].pause()
		defer resume()
		h.setLeader(1, h.nodes[0])
		acks := newConfirms()
		for i := range 3 {
			s.mustPublish(t, "q", "m", acks, uint64(i))
		}
		shard := h.nodes[0].Shard(1)
		testwait.For(t, "the leader to receive the batches", func() bool {
			st := shard.Status(0)
			return st.HeldBack > 0 || st.Open
		})
		resume()
		testwait.For(t, "all confirms", func() bool { return acks.count() == 3 })
		if got := outcomeString([]mq.Outcome{acks.outcome(0), acks.outcome(1), acks.outcome(2)}); got != "++-" {
			t.Fatal(got)
		}
		consumer.settle(t, mq.Ack, held...)
	})
}

// Under random faults, a confirmed message is enqueued once, a refused one never, and the limit holds.
func TestRefusalsAccurateUnderRandomFaults(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		for seed := range uint64(6) {
			h := newCluster(t, 3, 1)
			s, consumer := h.nodes[1].open(t), h.nodes[2].open(t)
			s.declareRejectPublish(t, "x-max-length", int32(7))
			r := rand.New(rand.NewPCG(seed, 5))
			acks, got := newConfirms(), map[string]int{}
			const n = 400
			getAndAck := func() {
				d, ok, err := consumer.Get(t.Context(), "q", false)
				if err != nil {
					t.Fatal(err)
				}
				if !ok {
					return
				}
				got[string(d.Content.Body())]++
				consumer.settle(t, mq.Ack, d)
			}
			failRandomProposals(h, seed)
			for i := range n {
				s.mustPublish(t, "q", strconv.Itoa(i), acks, uint64(i))
				switch r.IntN(50) {
				case 0:
					h.setLeader(1, h.nodes[r.IntN(3)])
				case 1:
					a, b := h.nodes[r.IntN(2)*2], h.nodes[1]
					h.disconnect(a, b)
					h.reconnect(a, b)
				case 2, 3, 4, 5, 6:
					getAndAck()
				}
			}
			testwait.For(t, "all confirms", func() bool { return acks.count() == n })
			if n := s.readyCount(t, "q"); n > 7 {
				t.Errorf("ready = %d, want at most 7", n)
			}
			for s.readyCount(t, "q") > 0 {
				getAndAck()
			}
			for i := range n {
				want := 0
				if acks.outcome(uint64(i)) == mq.Confirmed {
					want = 1
				}
				if got[strconv.Itoa(i)] != want {
					t.Errorf("seed %d: message %d has outcome %v and is in the queue %d times", seed, i, acks.outcome(uint64(i)), got[strconv.Itoa(i)])
				}
			}
		}
	})
}

// failRandomProposals makes some proposals of group 1 fail, and others commit but report a failure.
func failRandomProposals(h *testCluster, seed uint64) {
	l := h.groups[1]
	r := rand.New(rand.NewPCG(seed, 6))
	l.mu.Lock()
	l.shouldFail = func() bool { return r.IntN(20) == 0 }
	l.failAfterCommit = func() bool { return r.IntN(20) == 0 }
	l.mu.Unlock()
}

func TestConcurrentBatchesShareCapacity(t *testing.T) {
	for _, a := range []mq.Table{args("x-max-length", int32(3)), args("x-max-length-bytes", int32(3))} {
		h := newCluster(t, 4, 1)
		s := h.nodes[3].open(t)
		s.mustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true, Args: append(a, args("x-overflow", "reject-publish")...)})
		s.mustDeclare(t, mq.QueueDeclare{Name: "other", Durable: true})
		blocked, release := h.stallProposals(1)
		s.mustPublish(t, "other", "x", nil, 0)
		<-blocked // nothing is applied until release
		acks := newConfirms()
		shard := h.nodes[0].Shard(1)
		for i := range 3 {
			publisher := h.nodes[i].open(t)
			for k := range 2 {
				p := &mq.Publish{Content: append(mq.NewContent("", "q", []byte{0, 0}, 1), 'm'), ExpirationMs: -1, Confirm: acks, Tag: uint64(2*i + k)}
				if _, err := publisher.Publish(t.Context(), p); err != nil {
					t.Fatal(err)
				}
			}
			publisher.Flush()
			testwait.For(t, "the batch", func() bool { return shard.Status(0).Gathered == i+1 })
		}
		release()
		testwait.For(t, "all confirms", func() bool { return acks.count() == 6 })
		var got []mq.Outcome
		for tag := range uint64(6) {
			got = append(got, acks.outcome(tag))
		}
		if outcomeString(got) != "+++---" {
			t.Errorf("outcomes = %s, want +++---", outcomeString(got))
		}
		if admitted := shard.Status(0).Admitted; admitted != 0 {
			t.Errorf("%d admissions are left, want 0", admitted)
		}
	}
}
