package queues

import (
	"testing"
	"testing/synctest"
	"time"

	"warren/broker/brokertest"
	"warren/mq"
)

// A message delivered before the purge is kept and can be requeued. None is delivered after the purge.
func TestMessageNotBothDeliveredAndPurged(t *testing.T) {
	for name, take := range map[string]func(t *testing.T, s *brokertest.Client, in *brokertest.Inbox){
		"consume": func(t *testing.T, s *brokertest.Client, in *brokertest.Inbox) {
			s.MustConsume(t, mq.ConsumeSpec{Queue: "q"}, in)
		},
		"get": func(t *testing.T, s *brokertest.Client, in *brokertest.Inbox) {
			if d, ok, err := s.Get(t.Context(), "q", false); err != nil {
				t.Error(err)
			} else if ok {
				in.Deliver(d)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			brokertest.RunSimulated(t, func(t *testing.T) {
				h := brokertest.NewCluster(t, 3, 1)
				s, other, in := h.Nodes[1].Connect(t), h.Nodes[2].Connect(t), brokertest.NewInbox()
				s.MustDeclare(t, brokertest.DurableQueue)
				s.PublishNumbers(t, "q", 3)
				s.MustSettle(t, mq.Requeue, s.MustGet(t, "q")) // the delivered high-water mark is committed
				unblock, purged := h.DelayCommit(t, 1), make(chan uint32, 1)
				go func() {
					r, err := s.Change(t.Context(), mq.QueuePurge{Name: "q"})
					if err != nil {
						t.Error(err)
					}
					purged <- r.Messages
				}()
				synctest.Wait()
				takeDone := make(chan struct{})
				go func() { take(t, other, in); close(takeDone) }()
				synctest.Wait()
				unblock()
				<-takeDone
				if n, got := int(<-purged), len(in.All()); n+got != 3 {
					t.Errorf("%d messages purged and %d delivered, want 3 in total", n, got)
				}
			})
		})
	}
}

func TestPurgeOfEmptyQueueCommitsNothing(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.NewCluster(t, 3, 1)
		s := h.Nodes[1].Connect(t)
		s.MustDeclare(t, brokertest.DurableQueue)
		s.PublishNumbers(t, "q", 3)
		s.MustChange(t, mq.QueuePurge{Name: "q"})
		time.Sleep(time.Second)

		before := h.Nodes[0].Shard(1).Applied()
		s.MustChange(t, mq.QueuePurge{Name: "q"})
		if entries := h.Nodes[0].Shard(1).Applied() - before; entries != 0 {
			t.Errorf("the purge took %d entries", entries)
		}
	})
}
