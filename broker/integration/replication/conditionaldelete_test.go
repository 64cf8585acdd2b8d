package replication

import (
	"testing"

	"warren/broker/brokertest"
	"warren/internal/testwait"
	"warren/mq"
)

func TestConditionalDelete(t *testing.T) {
	h := brokertest.NewCluster(t, 2, 1)
	s, other := h.Nodes[1].Connect(t), h.Nodes[0].Connect(t)
	for _, d := range []mq.QueueDeclare{{Name: "q", Durable: true}, {Name: "q"}} {
		s.MustDeclare(t, d)
		acks := brokertest.NewConfirms()
		s.MustPublish(t, "q", "m", acks, 1)
		_, err := s.Change(t.Context(), mq.QueueDelete{Name: "q", IfEmpty: true})
		brokertest.WantCode(t, err, mq.PreconditionFailed, "queue 'q' in vhost '/' not empty")
		in := brokertest.NewInbox()
		id := other.MustConsume(t, mq.ConsumeSpec{Queue: "q"}, in)
		_, err = s.Change(t.Context(), mq.QueueDelete{Name: "q", IfUnused: true})
		brokertest.WantCode(t, err, mq.PreconditionFailed, "queue 'q' in vhost '/' in use")
		testwait.For(t, "delivery", func() bool { return len(in.All()) == 1 })
		if err := other.Cancel(t.Context(), id); err != nil {
			t.Fatal(err)
		}
		other.MustSettle(t, mq.Requeue, in.All()...)
		testwait.For(t, "requeue", func() bool { return s.ReadyCount(t, "q") == 1 })
		r, err := s.Change(t.Context(), mq.QueueDelete{Name: "q", IfUnused: true})
		if err != nil || r.Messages != 1 || !h.IsQueueDeleted("q") {
			t.Fatalf("delete = %+v, %v, want the queue deleted with 1 message", r, err)
		}
		if r, err := s.Change(t.Context(), mq.QueueDelete{Name: "q", IfEmpty: true}); err != nil || r.Messages != 0 {
			t.Errorf("missing queue: got %+v, %v", r, err)
		}
	}
}

func TestRequestsDuringConditionalDeleteSeeDeletion(t *testing.T) {
	h := brokertest.NewCluster(t, 3, 1)
	s, other := h.Nodes[1].Connect(t), h.Nodes[2].Connect(t)
	s.MustDeclare(t, brokertest.DurableQueue)
	s.MustDeclare(t, mq.QueueDeclare{Name: "other", Durable: true})
	oldID := h.Nodes[0].View().Queue("/", "q").ID
	m := h.StallMetadata()
	done := brokertest.DeleteAsync(t, s, mq.QueueDelete{Name: "q", IfEmpty: true, IfUnused: true})
	<-m.Reached
	acks := brokertest.NewConfirms()
	other.MustPublish(t, "q", "late", acks, 1)
	other.MustPublish(t, "other", "after it", acks, 2)
	testwait.For(t, "confirms", func() bool { return acks.Count() == 2 }) // the queue is closed, so no message waits
	errs := make(chan error, 2)
	go func() {
		_, err := other.Consume(t.Context(), mq.ConsumeSpec{Queue: "q"}, brokertest.NewInbox())
		errs <- err
	}()
	go func() { _, _, err := other.Get(t.Context(), "q", true); errs <- err }()
	redeclareDone := make(chan error, 1)
	go func() {
		_, err := h.Nodes[0].Connect(t).Change(t.Context(), brokertest.DurableQueue)
		redeclareDone <- err
	}()
	m.Release()
	if err := <-done; err != nil {
		t.Fatal(err)
	}
	if err := <-redeclareDone; err != nil {
		t.Fatal(err)
	}
	for range 2 {
		if err := <-errs; err != nil { // it may have found the redeclared queue
			brokertest.WantCode(t, err, mq.NotFound, "q")
		}
	}
	if n := other.ReadyCount(t, "other"); n != 1 {
		t.Errorf("%d messages in the other queue, want 1", n)
	}
	for _, n := range h.Nodes {
		testwait.For(t, "the removal of the late message", func() bool {
			return n.State(t, 1).Queue(oldID) == nil
		})
	}
}

func TestIfEmptyCountsUncommittedMessage(t *testing.T) {
	h := brokertest.NewCluster(t, 2, 1)
	s := h.Nodes[1].Connect(t)
	s.MustDeclare(t, brokertest.DurableQueue)
	blocked, release := h.StallProposals(1)
	acks := brokertest.NewConfirms()
	h.Nodes[0].Connect(t).MustPublish(t, "q", "m", acks, 1)
	<-blocked // the message is proposed but not applied
	done := brokertest.DeleteAsync(t, s, mq.QueueDelete{Name: "q", IfEmpty: true})
	shard := h.Nodes[0].Shard(1)
	testwait.For(t, "the delete request", func() bool { return shard.Status(h.Nodes[0].View().Queue("/", "q").ID).Deleting })
	release()
	brokertest.WantCode(t, <-done, mq.PreconditionFailed, "not empty")
	testwait.For(t, "confirm", func() bool { return acks.Outcome(1) == mq.Confirmed })
	if n := s.ReadyCount(t, "q"); n != 1 {
		t.Errorf("%d messages ready, want 1", n)
	}
}

func TestConditionalDeleteResultAccurateAcrossLeaderChange(t *testing.T) {
	h := brokertest.NewCluster(t, 3, 1)
	s := h.Nodes[1].Connect(t)
	s.MustDeclare(t, brokertest.DurableQueue)
	m := h.StallMetadata()
	done := brokertest.DeleteAsync(t, s, mq.QueueDelete{Name: "q", IfEmpty: true})
	<-m.Reached
	acks := brokertest.NewConfirms()
	h.Nodes[2].Connect(t).MustPublish(t, "q", "m", acks, 1)
	h.SetLeader(1, h.Nodes[2])
	m.Release()
	err := <-done
	if h.IsQueueDeleted("q") == (err != nil) {
		t.Errorf("err = %v, but deleted = %v", err, h.IsQueueDeleted("q"))
	}
}
