package broker

import (
	"sync"
	"testing"

	"warren/internal/testwait"
	"warren/mq"
)

// metadataStall blocks metadata proposals until release is called. After the release, proposals fail while
// failing is set.
type metadataStall struct {
	reached <-chan struct{}
	release func()
	mu      sync.Mutex
	failing bool
}

func (h *testCluster) stallMetadata() *metadataStall {
	waitAtGate, reached, release := h.newGate()
	m := &metadataStall{reached: reached, release: release}
	l := h.groups[mq.MetadataGroup]
	l.mu.Lock()
	l.shouldFail = func() bool {
		waitAtGate()
		m.mu.Lock()
		defer m.mu.Unlock()
		return m.failing
	}
	l.mu.Unlock()
	return m
}

func deleteAsync(t *testing.T, s *client, op mq.QueueDelete) <-chan error {
	done := make(chan error, 1)
	go func() { _, err := s.Change(t.Context(), op); done <- err }()
	return done
}

func TestConditionalDelete(t *testing.T) {
	h := newCluster(t, 2, 1)
	s, other := h.nodes[1].open(t), h.nodes[0].open(t)
	for _, d := range []mq.QueueDeclare{{Name: "q", Durable: true}, {Name: "q"}} {
		s.mustDeclare(t, d)
		acks := newConfirms()
		s.mustPublish(t, "q", "m", acks, 1)
		_, err := s.Change(t.Context(), mq.QueueDelete{Name: "q", IfEmpty: true})
		wantCode(t, err, mq.PreconditionFailed, "queue 'q' in vhost '/' not empty")
		in := newInbox()
		id := other.mustConsume(t, mq.ConsumeSpec{Queue: "q"}, in)
		_, err = s.Change(t.Context(), mq.QueueDelete{Name: "q", IfUnused: true})
		wantCode(t, err, mq.PreconditionFailed, "queue 'q' in vhost '/' in use")
		testwait.For(t, "delivery", func() bool { return len(in.all()) == 1 })
		if err := other.Cancel(t.Context(), id); err != nil {
			t.Fatal(err)
		}
		other.settle(t, mq.Requeue, in.all()...)
		testwait.For(t, "requeue", func() bool { return s.readyCount(t, "q") == 1 })
		r, err := s.Change(t.Context(), mq.QueueDelete{Name: "q", IfUnused: true})
		if err != nil || r.Messages != 1 || !h.isQueueDeleted("q") {
			t.Fatalf("delete = %+v, %v, want the queue deleted with 1 message", r, err)
		}
		if r, err := s.Change(t.Context(), mq.QueueDelete{Name: "q", IfEmpty: true}); err != nil || r.Messages != 0 {
			t.Errorf("missing queue: got %+v, %v", r, err)
		}
	}
}

func TestRequestsDuringConditionalDeleteSeeDeletion(t *testing.T) {
	h := newCluster(t, 3, 1)
	s, other := h.nodes[1].open(t), h.nodes[2].open(t)
	s.mustDeclare(t, durableQueue)
	s.mustDeclare(t, mq.QueueDeclare{Name: "other", Durable: true})
	oldID := h.nodes[0].View().Queue("/", "q").ID
	m := h.stallMetadata()
	done := deleteAsync(t, s, mq.QueueDelete{Name: "q", IfEmpty: true, IfUnused: true})
	<-m.reached
	acks := newConfirms()
	other.mustPublish(t, "q", "late", acks, 1)
	other.mustPublish(t, "other", "after it", acks, 2)
	shard := h.nodes[0].Shard(1)
	testwait.For(t, "blocked batches", func() bool { return shard.Status(0).BlockedBatches == 2 })
	if acks.count() > 0 {
		t.Fatal("confirmed while the deletion is pending")
	}
	errs := make(chan error, 2)
	go func() { _, err := other.Consume(t.Context(), mq.ConsumeSpec{Queue: "q"}, newInbox()); errs <- err }()
	go func() { _, _, err := other.Get(t.Context(), "q", true); errs <- err }()
	redeclareDone := make(chan error, 1)
	go func() { _, err := h.nodes[0].open(t).Change(t.Context(), durableQueue); redeclareDone <- err }()
	m.release()
	if err := <-done; err != nil {
		t.Fatal(err)
	}
	if err := <-redeclareDone; err != nil {
		t.Fatal(err)
	}
	for range 2 {
		if err := <-errs; err != nil { // it may have found the redeclared queue
			wantCode(t, err, mq.NotFound, "q")
		}
	}
	testwait.For(t, "confirms", func() bool { return acks.count() == 2 })
	if n := other.readyCount(t, "other"); n != 1 {
		t.Errorf("%d messages in the other queue, want 1", n)
	}
	for _, n := range h.nodes {
		testwait.For(t, "the removal of the late message", func() bool {
			return n.state(t, 1).Queue(oldID) == nil
		})
	}
}

func TestPublishDuringFailedConditionalDeleteIsKept(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		h := newCluster(t, 3, 1)
		s, other := h.nodes[1].open(t), h.nodes[2].open(t)
		s.mustDeclare(t, durableQueue)
		m := h.stallMetadata()
		m.failing = true
		done := deleteAsync(t, s, mq.QueueDelete{Name: "q", IfEmpty: true})
		<-m.reached
		acks, in := newConfirms(), newInbox()
		other.mustPublish(t, "q", "m", acks, 1)
		consumeDone := make(chan error, 1)
		go func() { _, err := other.Consume(t.Context(), mq.ConsumeSpec{Queue: "q"}, in); consumeDone <- err }()
		shard := h.nodes[0].Shard(1)
		testwait.For(t, "the message to wait", func() bool { return shard.Status(0).BlockedBatches == 1 })
		wantCode(t, <-done, mq.InternalError, "timed out waiting")
		if err := <-consumeDone; err != nil {
			t.Fatal(err)
		}
		testwait.For(t, "confirm and delivery", func() bool { return acks.outcome(1) == mq.Confirmed && len(in.all()) == 1 })
		if st := shard.Status(0); st.Blocked+st.BlockedBatches > 0 {
			t.Errorf("%d queues and %d batches are blocked, want none", st.Blocked, st.BlockedBatches)
		}
		m.mu.Lock()
		m.failing = false
		m.mu.Unlock()
		m.release()
	})
}

func TestIfEmptyCountsUncommittedMessage(t *testing.T) {
	h := newCluster(t, 2, 1)
	s := h.nodes[1].open(t)
	s.mustDeclare(t, durableQueue)
	blocked, release := h.stallProposals(1)
	acks := newConfirms()
	h.nodes[0].open(t).mustPublish(t, "q", "m", acks, 1)
	<-blocked // the message is proposed but not applied
	done := deleteAsync(t, s, mq.QueueDelete{Name: "q", IfEmpty: true})
	shard := h.nodes[0].Shard(1)
	testwait.For(t, "the delete request", func() bool { return shard.Status(0).Blocked == 1 })
	release()
	wantCode(t, <-done, mq.PreconditionFailed, "not empty")
	testwait.For(t, "confirm", func() bool { return acks.outcome(1) == mq.Confirmed })
	if n := s.readyCount(t, "q"); n != 1 {
		t.Errorf("%d messages ready, want 1", n)
	}
}

func TestConditionalDeleteResultAccurateAcrossLeaderChange(t *testing.T) {
	h := newCluster(t, 3, 1)
	s := h.nodes[1].open(t)
	s.mustDeclare(t, durableQueue)
	m := h.stallMetadata()
	done := deleteAsync(t, s, mq.QueueDelete{Name: "q", IfEmpty: true})
	<-m.reached
	acks := newConfirms()
	h.nodes[2].open(t).mustPublish(t, "q", "m", acks, 1)
	h.setLeader(1, h.nodes[2])
	m.release()
	err := <-done
	if h.isQueueDeleted("q") == (err != nil) {
		t.Errorf("err = %v, but deleted = %v", err, h.isQueueDeleted("q"))
	}
}
