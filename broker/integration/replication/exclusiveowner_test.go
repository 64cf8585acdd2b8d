package replication

import (
	"context"
	"errors"
	"strconv"
	"testing"
	"time"

	"warren/broker/brokertest"
	"warren/fsm/meta"
	"warren/internal/testwait"
	"warren/mq"
)

func isLocked(err error) bool {
	var e *mq.Error
	return errors.As(err, &e) && e.Code == mq.ResourceLocked
}

// A client whose node crashed reconnects to another node and declares the same exclusive queue.
func TestExclusiveQueueLockedUntilIncarnationEnds(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.NewCluster(t, 3, 1)
		exclusiveQueue := mq.QueueDeclare{Name: "q", Exclusive: true}
		owner, other := h.Nodes[2].Connect(t), h.Nodes[1].Connect(t)
		owner.MustDeclare(t, exclusiveQueue)
		if _, err := other.Change(t.Context(), exclusiveQueue); !isLocked(err) {
			t.Fatalf("declare with a live owner = %v, want RESOURCE_LOCKED", err)
		}
		_, incarnation := h.Nodes[2].Parts().Peers.Incarnation()
		h.Crash(h.Nodes[2])
		declareDone := make(chan error, 1)
		go func() { _, err := other.Change(t.Context(), exclusiveQueue); declareDone <- err }()
		select {
		case err := <-declareDone:
			t.Fatalf("declare returned before the incarnation ended: %v", err)
		case <-time.After(50 * time.Millisecond):
		}
		if _, err := h.Nodes[0].Propose(t.Context(), meta.IncarnationEnd{Incarnation: incarnation}); err != nil {
			t.Fatal(err)
		}
		if err := <-declareDone; err != nil {
			t.Error(err)
		}
	})
}

func TestCloseDeletesMoreExclusiveQueuesThanOpsMax(t *testing.T) {
	h := brokertest.NewCluster(t, 1, 1)
	s := h.Nodes[0].Connect(t)
	for i := range meta.OpsMax + 1 {
		s.MustDeclare(t, mq.QueueDeclare{Name: strconv.Itoa(i), Exclusive: true})
	}
	if err := s.Close(); err != nil {
		t.Error(err)
	}
	if n := h.Nodes[0].View().QueueCount(); n > 0 {
		t.Errorf("%d queues remain, want none", n)
	}
}

// A client's error on one channel ends the connection while another channel declares a queue.
func TestExclusiveQueueDeletedAfterCancelledDeclare(t *testing.T) {
	h := brokertest.NewCluster(t, 3, 1)
	home := h.Nodes[1]
	s := home.Connect(t)
	catchUp := h.Lag(mq.MetadataGroup, h.Nodes[2]) // so that the declare commits but gets no response
	defer catchUp()
	ctx, cancel := context.WithCancel(t.Context())
	declareDone := make(chan error, 1)
	go func() {
		_, err := s.Change(ctx, mq.QueueDeclare{Name: "q", Exclusive: true})
		declareDone <- err
	}()
	testwait.For(t, "the queue", func() bool { return home.View().Queue("/", "q") != nil })
	cancel()
	if err := <-declareDone; err == nil {
		t.Fatal("the cancelled declare succeeded")
	}
	catchUp()
	if err := s.Close(); err != nil {
		t.Error(err)
	}
	if home.View().Queue("/", "q") != nil {
		t.Error("the queue still exists")
	}
}

func TestExclusiveQueueDeclaredAfterCloseIsDeleted(t *testing.T) {
	h := brokertest.NewCluster(t, 1, 1)
	s := h.Nodes[0].Connect(t)
	s.MustDeclare(t, mq.QueueDeclare{Name: "q", Exclusive: true})
	q := h.Nodes[0].View().Queue("/", "q")
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	lateDeclare := meta.QueueDeclare{VHost: "/", Name: "late", Exclusive: true, Owner: q.Owner, OwnerConn: q.OwnerConn, Group: q.Group}
	if _, err := h.Nodes[0].Propose(t.Context(), lateDeclare); err != nil {
		t.Fatal(err)
	}
	testwait.For(t, "deletion", func() bool { return h.Nodes[0].View().Queue("/", "late") == nil })
}
