package delivery

import (
	"fmt"
	"math/rand/v2"
	"strconv"
	"strings"
	"testing"

	"warren/broker/brokertest"
	"warren/broker/peer"
	"warren/broker/route/address"
	"warren/internal/testwait"
	"warren/mq"
)

// declareRejectPublish declares "q" with x-overflow=reject-publish.
func declareRejectPublish(t *testing.T, s *brokertest.Client, extraArgs ...any) {
	t.Helper()
	s.MustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true, Args: brokertest.Args(append(extraArgs, "x-overflow", "reject-publish")...)})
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
		{"messages", brokertest.Args("x-max-length", int32(3)), "a b c d e", "+++--"},
		{"byte limit", brokertest.Args("x-max-length-bytes", int32(4)), "aa bbb cc d", "+-+-"},
		{"message equals the byte limit", brokertest.Args("x-max-length-bytes", int32(4)), "aaaa b", "+-"},
		{"lower of both limits applies", brokertest.Args("x-max-length-bytes", int32(4), "x-max-length", int32(2)), "a b c", "++-"},
		{"zero limit", brokertest.Args("x-max-length", int32(0)), "a b", "--"},
		{"message exceeds the limit", brokertest.Args("x-max-length-bytes", int32(2)), "aaa bb", "-+"},
		{"no limit", brokertest.Args(), "a b c", "+++"},
	} {
		for _, durable := range []bool{true, false} {
			for _, overflow := range []string{"reject-publish", "reject-publish-dlx"} {
				t.Run(fmt.Sprint(c.name, durable, overflow), func(t *testing.T) {
					h := brokertest.NewCluster(t, 3, 1)
					s := h.Nodes[1].Connect(t)
					s.MustDeclare(t, mq.QueueDeclare{Name: "q", Durable: durable, Args: append(brokertest.Args("x-overflow", overflow), c.args...)})
					bodies := strings.Fields(c.bodies)
					// The result must be the same for one batch and for single publishes.
					batchOutcomes := outcomeString(s.PublishAll(t, "", "q", bodies...))
					if _, err := s.Change(t.Context(), mq.QueuePurge{Name: "q"}); err != nil {
						t.Fatal(err)
					}
					var singleOutcomes string
					for _, b := range bodies {
						singleOutcomes += outcomeString(s.PublishAll(t, "", "q", b))
					}
					if batchOutcomes != c.want || singleOutcomes != c.want {
						t.Fatalf("outcomes = %s in one batch and %s for single publishes, want %s", batchOutcomes, singleOutcomes, c.want)
					}
					if n := s.ReadyCount(t, "q"); n != uint32(strings.Count(c.want, "+")) {
						t.Fatalf("%d messages ready, want one per confirm", n)
					}
				})
			}
		}
	}
}

func TestUnackedDoesNotCountForRejectPublish(t *testing.T) {
	for _, a := range []mq.Table{brokertest.Args("x-max-length", int32(2)), brokertest.Args("x-max-length-bytes", int32(2))} {
		h := brokertest.NewCluster(t, 3, 1)
		s := h.Nodes[2].Connect(t)
		s.MustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true, Args: append(a, brokertest.Args("x-overflow", "reject-publish")...)})
		if got := outcomeString(s.PublishAll(t, "", "q", "0", "1", "2")); got != "++-" {
			t.Fatal(got)
		}
		d := s.MustGet(t, "q")
		if got := outcomeString(s.PublishAll(t, "", "q", "3", "4")); got != "+-" {
			t.Fatal(got)
		}
		s.MustSettle(t, mq.Requeue, d)
		testwait.For(t, "the requeue", func() bool { return s.ReadyCount(t, "q") == 3 })
		// No confirmed message is dropped, so two messages must be removed before a new one fits.
		if got := outcomeString(s.PublishAll(t, "", "q", "5")); got != "-" {
			t.Fatal(got)
		}
		s.MustSettle(t, mq.Ack, s.MustGet(t, "q"), s.MustGet(t, "q"))
		if got := outcomeString(s.PublishAll(t, "", "q", "6", "7")); got != "+-" {
			t.Fatal(got)
		}
	}
}

func TestDeliverableMessagesNeedNoCapacity(t *testing.T) {
	for _, singleActive := range []bool{false, true} {
		h := brokertest.NewCluster(t, 3, 1)
		s := h.Nodes[1].Connect(t)
		declareRejectPublish(t, s, "x-max-length", int32(3), "x-single-active-consumer", singleActive)
		in := brokertest.NewInbox()
		s.MustConsume(t, mq.ConsumeSpec{Queue: "q", Prefetch: 2}, in)
		if got := outcomeString(s.PublishAll(t, "", "q", strings.Fields("a b c d e f g")...)); got != "+++++--" {
			t.Fatal(got)
		}
		testwait.For(t, "deliveries", func() bool { return len(in.All()) == 2 })
		s.MustSettle(t, mq.Ack, in.All()...)
		testwait.For(t, "deliveries", func() bool { return len(in.All()) == 4 })
		if got := outcomeString(s.PublishAll(t, "", "q", strings.Fields("h i j")...)); got != "++-" {
			t.Fatal(got)
		}
	}
}

func TestFanoutWithFullQueueRefuses(t *testing.T) {
	h := brokertest.NewCluster(t, 3, 2)
	h.AwaitLeaders(t)
	s := h.Nodes[2].Connect(t)
	for i, name := range []string{"here", "there"} {
		o := h.Nodes[i].Connect(t)
		o.MustDeclare(t, mq.QueueDeclare{Name: name, Durable: true})
		o.MustDeclare(t, mq.QueueDeclare{Name: name + "-full", Durable: true, Args: brokertest.Args("x-max-length", int32(1+i), "x-overflow", "reject-publish")})
		for _, q := range []string{name, name + "-full"} {
			if _, err := s.Change(t.Context(), mq.QueueBind{Queue: q, Exchange: "amq.fanout"}); err != nil {
				t.Fatal(err)
			}
		}
	}
	if got := outcomeString(s.PublishAll(t, "amq.fanout", "", "0", "1", "2")); got != "+--" {
		t.Fatal(got)
	}
	for name, want := range map[string]uint32{"here": 3, "there": 3, "here-full": 1, "there-full": 2} {
		if n := s.ReadyCount(t, name); n != want {
			t.Errorf("%s has %d, want %d", name, n, want)
		}
	}
}

func TestRefusedWithoutConfirmIsDropped(t *testing.T) {
	h := brokertest.NewCluster(t, 3, 1)
	s := h.Nodes[1].Connect(t)
	declareRejectPublish(t, s, "x-max-length", int32(1))
	for range 5 {
		s.MustPublish(t, "q", "m", nil, 0)
	}
	if n := s.ReadyCount(t, "q"); n != 1 {
		t.Fatalf("%d messages ready, want 1", n)
	}
	if n := h.Nodes[0].Shard(1).Stats().Refused; n != 4 {
		t.Fatalf("%d messages refused, want 4", n)
	}
}

func TestRejectPublishDLX(t *testing.T) {
	h := brokertest.NewCluster(t, 3, 2)
	brokertest.SetUpDeadLettering(t, h, "x-max-length", int32(2), "x-overflow", "reject-publish-dlx")
	s := h.Nodes[2].Connect(t)
	if got := outcomeString(s.PublishAll(t, "", "q", "0", "1", "2", "3", "4")); got != "++---" {
		t.Fatal(got)
	}
	testwait.For(t, "dead letters", func() bool { return s.ReadyCount(t, "dead") == 3 })
	for _, want := range []string{"2", "3", "4"} {
		d := s.MustGet(t, "dead")
		brokertest.WantDeath(t, d, "q", address.MaxLength, 1)
		if string(d.Content.Body()) != want {
			t.Fatalf("got %q, want %q", d.Content.Body(), want)
		}
	}
	testwait.For(t, "the handovers to finish", func() bool {
		st, err := h.Nodes[0].Stat(t.Context(), h.Nodes[0].View().Queue("/", "q"))
		return err == nil && st == peer.QueueStat{Ready: 2}
	})
	if d := s.MustGet(t, "q"); string(d.Content.Body()) != "0" {
		t.Fatalf("body = %q, want %q", d.Content.Body(), "0")
	}
}

func TestNewLeaderDeadLettersRefusedMessages(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.NewCluster(t, 3, 2)
		brokertest.SetUpDeadLettering(t, h, "x-max-length", int32(1), "x-overflow", "reject-publish-dlx")
		s := h.Nodes[2].Connect(t)
		h.RemoveLeader(2) // no dead letter can arrive
		if got := outcomeString(s.PublishAll(t, "", "q", "0", "1", "2")); got != "+--" {
			t.Fatal(got)
		}
		h.Crash(h.Nodes[0]) // its pending dead letters are lost with it
		h.SetLeader(mq.MetadataGroup, h.Nodes[1])
		h.SetLeader(1, h.Nodes[1])
		h.SetLeader(2, h.Nodes[2])
		testwait.For(t, "dead letters from the unused source queue", func() bool { return s.ReadyCount(t, "dead") == 2 })
		brokertest.WantDeath(t, s.MustGet(t, "dead"), "q", address.MaxLength, 1)
		in := brokertest.NewInbox()
		s.MustConsume(t, mq.ConsumeSpec{Queue: "q", NoAck: true}, in)
		testwait.For(t, "delivery", func() bool { return len(in.All()) == 1 })
		if got := in.All(); len(got) != 1 || string(got[0].Content.Body()) != "0" {
			t.Fatalf("got %d deliveries, want only the accepted message", len(got))
		}
	})
}

// The results of a batch are lost with the leader. The next leader must return the same results.
func TestRefusalsRepeatedAfterFailover(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		for _, fromSnapshot := range []bool{false, true} {
			h := brokertest.NewCluster(t, 3, 1)
			s := h.Nodes[2].Connect(t)
			declareRejectPublish(t, s, "x-max-length", int32(2))
			s.PublishTo(t, "", "q", "first", -1)
			resume := h.Nodes[2].Pause() // the publisher's node receives no results
			defer resume()
			acks := brokertest.NewConfirms()
			for i := range 4 { // as one batch
				p := &mq.Publish{Content: mq.NewContent("", "q", []byte{0, 0}, 0), ExpirationMs: -1, Confirm: acks, Tag: uint64(i)}
				if _, err := s.Publish(t.Context(), p); err != nil {
					t.Fatal(err)
				}
			}
			s.Flush()
			q := h.Nodes[0].View().Queue("/", "q").ID
			testwait.For(t, "the refusals to be committed", func() bool { return h.Nodes[0].Shard(1).Stats().Refused == 3 && h.Nodes[0].Shard(1).Stat(q).Ready == 2 })
			// Refusals are final, even though the purge frees capacity.
			if _, err := h.Nodes[0].Connect(t).Change(t.Context(), mq.QueuePurge{Name: "q"}); err != nil {
				t.Fatal(err)
			}
			if fromSnapshot {
				h.RestoreFromOwnSnapshot(1, h.Nodes[1])
			}
			h.Nodes[2].Mu.Lock()
			h.Nodes[2].Incoming = nil // drop the results too
			h.Nodes[2].Mu.Unlock()
			h.SetLeader(1, h.Nodes[1])
			resume()
			testwait.For(t, "all confirms", func() bool { return acks.Count() == 4 })
			got := outcomeString([]mq.Outcome{acks.Outcome(0), acks.Outcome(1), acks.Outcome(2), acks.Outcome(3)})
			if got != "+---" {
				t.Fatalf("restored=%v: outcomes = %s, want +---", fromSnapshot, got)
			}
		}
	})
}

func TestAdmissionWaitsForResumes(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.NewCluster(t, 3, 1)
		s, consumer := h.Nodes[1].Connect(t), h.Nodes[2].Connect(t)
		declareRejectPublish(t, s, "x-max-length", int32(2))
		if got := outcomeString(s.PublishAll(t, "", "q", "0", "1")); got != "++" {
			t.Fatal(got)
		}
		held := []mq.Delivery{consumer.MustGet(t, "q"), consumer.MustGet(t, "q")}
		resume := h.Nodes[2].Pause()
		defer resume()
		h.SetLeader(1, h.Nodes[0])
		acks := brokertest.NewConfirms()
		for i := range 3 {
			s.MustPublish(t, "q", "m", acks, uint64(i))
		}
		shard := h.Nodes[0].Shard(1)
		testwait.For(t, "the leader to receive the batches", func() bool {
			st := shard.Status(0)
			return st.HeldBack > 0 || st.Open
		})
		resume()
		testwait.For(t, "all confirms", func() bool { return acks.Count() == 3 })
		if got := outcomeString([]mq.Outcome{acks.Outcome(0), acks.Outcome(1), acks.Outcome(2)}); got != "++-" {
			t.Fatal(got)
		}
		consumer.MustSettle(t, mq.Ack, held...)
	})
}

// Under random faults, a confirmed message is enqueued once, a refused one never, and the limit holds.
func TestRefusalsAccurateUnderRandomFaults(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		for seed := range uint64(6) {
			h := brokertest.NewCluster(t, 3, 1)
			s, consumer := h.Nodes[1].Connect(t), h.Nodes[2].Connect(t)
			declareRejectPublish(t, s, "x-max-length", int32(7))
			r := rand.New(rand.NewPCG(seed, 5))
			acks, got := brokertest.NewConfirms(), map[string]int{}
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
				consumer.MustSettle(t, mq.Ack, d)
			}
			brokertest.FailRandomProposals(h, seed)
			for i := range n {
				s.MustPublish(t, "q", strconv.Itoa(i), acks, uint64(i))
				switch r.IntN(50) {
				case 0:
					h.SetLeader(1, h.Nodes[r.IntN(3)])
				case 1:
					a, b := h.Nodes[r.IntN(2)*2], h.Nodes[1]
					h.Disconnect(a, b)
					h.Reconnect(a, b)
				case 2, 3, 4, 5, 6:
					getAndAck()
				}
			}
			testwait.For(t, "all confirms", func() bool { return acks.Count() == n })
			if n := s.ReadyCount(t, "q"); n > 7 {
				t.Errorf("ready = %d, want at most 7", n)
			}
			for s.ReadyCount(t, "q") > 0 {
				getAndAck()
			}
			for i := range n {
				want := 0
				if acks.Outcome(uint64(i)) == mq.Confirmed {
					want = 1
				}
				if got[strconv.Itoa(i)] != want {
					t.Errorf("seed %d: message %d has outcome %v and is in the queue %d times", seed, i, acks.Outcome(uint64(i)), got[strconv.Itoa(i)])
				}
			}
		}
	})
}

func TestConcurrentBatchesShareCapacity(t *testing.T) {
	for _, a := range []mq.Table{brokertest.Args("x-max-length", int32(3)), brokertest.Args("x-max-length-bytes", int32(3))} {
		h := brokertest.NewCluster(t, 4, 1)
		s := h.Nodes[3].Connect(t)
		s.MustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true, Args: append(a, brokertest.Args("x-overflow", "reject-publish")...)})
		s.MustDeclare(t, mq.QueueDeclare{Name: "other", Durable: true})
		blocked, release := h.StallProposals(1)
		s.MustPublish(t, "other", "x", nil, 0)
		<-blocked // nothing is applied until release
		acks := brokertest.NewConfirms()
		shard := h.Nodes[0].Shard(1)
		for i := range 3 {
			publisher := h.Nodes[i].Connect(t)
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
		testwait.For(t, "all confirms", func() bool { return acks.Count() == 6 })
		var got []mq.Outcome
		for tag := range uint64(6) {
			got = append(got, acks.Outcome(tag))
		}
		if outcomeString(got) != "+++---" {
			t.Errorf("outcomes = %s, want +++---", outcomeString(got))
		}
		if admitted := shard.Status(0).Admitted; admitted != 0 {
			t.Errorf("%d admissions are left, want 0", admitted)
		}
	}
}
