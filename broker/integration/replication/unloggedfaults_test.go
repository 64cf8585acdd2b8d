package replication

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"warren/broker"
	"warren/broker/brokertest"
	"warren/broker/peer"
	"warren/mq"
)

// A request that has timed out may still be committed. A reservation that never ends would keep every node from
// starting.
func TestReservationThatFollowsItsReleaseEnds(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.NewSplitCluster(t, 3)
		s, delayed := h.Nodes[1].Connect(t), h.DelayCall(peer.KindPropose, anyCall)
		_, _ = s.Change(t.Context(), mq.QueueDeclare{Exclusive: true}) // times out with its Reserve
		awaitRelease()
		(<-delayed)()
		awaitRelease()
		n := restartProcess(h, 2)
		h.Reconnect(n, h.Nodes[0])
		h.Reconnect(n, h.Nodes[1])
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if err := n.BeginIncarnation(ctx, string(n.ID), "addr"); err != nil {
			t.Fatal(err)
		}
	})
}

// A member that is too far away to acknowledge in time makes every reservation fail.
func TestDistantMemberCausesFewReservations(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		const count = 20
		h := brokertest.NewSplitCluster(t, 3)
		delayLink(h, h.Nodes[2], h.Nodes[0], 150*time.Millisecond)
		s, entries := h.Nodes[0].Connect(t), h.LogLength(mq.MetadataGroup)
		for range count {
			s.MustChange(t, mq.QueueDelete{Name: subscribe(t, s, "amq.fanout")})
		}
		if n := h.LogLength(mq.MetadataGroup) - entries; n > 3*count+count/4 {
			t.Errorf("%d changes took %d entries", 3*count, n)
		}
	})
}

func TestEditThatLeaderMissesIsReportedOnce(t *testing.T) {
	bound := []string{"binding.created", "binding.deleted", "queue.created"}
	for name, c := range map[string]struct {
		op   func(queue string) mq.Op
		want []string
	}{
		"delete": {func(q string) mq.Op { return mq.QueueDelete{Name: q} }, append(bound, "queue.deleted")},
		"unbind": {func(q string) mq.Op { return mq.QueueUnbind{Queue: q, Exchange: "x"} }, bound},
		// The log deletes this binding, so the leader reports it.
		"exchange": {func(string) mq.Op { return mq.ExchangeDelete{Name: "x"} }, bound},
	} {
		brokertest.RunSimulated(t, func(t *testing.T) {
			r := new(editRecorder)
			h := brokertest.BuildCluster(t, 3, 1, 0, func(_ int, o *broker.Options) { o.Watcher = r })
			s := h.Nodes[1].Connect(t)
			s.MustChange(t, mq.ExchangeDeclare{Name: "x", Type: "fanout"})
			queue := subscribe(t, s, "x")
			s.MustChange(t, mq.QueueBind{Queue: queue, Exchange: "x"}) // a repetition is no second binding
			h.DropFrames(peer.FrameUnlogged, h.Nodes[0])
			s.MustChange(t, c.op(queue))
			awaitRelease()
			r.mu.Lock()
			defer r.mu.Unlock()
			if slices.Sort(r.edits); !slices.Equal(r.edits, c.want) {
				t.Errorf("%s: got %q, want %q", name, r.edits, c.want)
			}
		})
	}
}

// The request of a client that has left may still be committed.
func TestAbandonedConditionalDeletionSeesLaterBinding(t *testing.T) {
	testSubscriber(t, func(t *testing.T, s subscriber) {
		other, delayed := s.h.Nodes[2].Connect(t), s.h.DelayCall(peer.KindPropose, anyCall)
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Millisecond)
		defer cancel()
		_, _ = other.Change(ctx, mq.ExchangeDelete{Name: "y", IfUnused: true}) // the outcome is unknown
		s.MustChange(t, mq.QueueBind{Queue: s.queue, Exchange: "y"})
		(<-delayed)()
		awaitRelease()
		s.wantSources(t, "x", "y")
	})
}

// The binding has routed messages, so its request must not fail.
func TestBindingSucceedsIfExchangeIsDeletedAfterItsRelease(t *testing.T) {
	testSubscriber(t, func(t *testing.T, s subscriber) {
		other, deleted := s.h.Nodes[0].Connect(t), make(chan error, 1)
		s.h.DropFrames(peer.FrameUnlogged, s.h.Nodes[2])
		time.AfterFunc(300*time.Millisecond, s.h.Lag(mq.MetadataGroup, s.h.Nodes[2]))
		time.AfterFunc(200*time.Millisecond, func() { // the Release is applied, and not yet known to be visible
			_, err := other.Change(t.Context(), mq.ExchangeDelete{Name: "y"})
			deleted <- err
		})
		_, err := s.Change(t.Context(), mq.QueueBind{Queue: s.queue, Exchange: "y"})
		err = errors.Join(err, <-deleted)
		if err != nil {
			t.Error(err)
		}
		s.wantSources(t, "x")
	})
}

func TestUnloggedQueueIsDeletedOnCondition(t *testing.T) {
	testSubscriber(t, func(t *testing.T, s subscriber) {
		s.MustChange(t, mq.QueueDelete{Name: s.queue, IfEmpty: true, IfUnused: true})
		s.wantDeleted(t)
		awaitRelease()
		s.wantDeleted(t)
	})
}
