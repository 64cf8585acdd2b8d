package broker

import (
	"testing"
	"testing/synctest"

	"warren/mq"
)

// A message delivered before the purge is kept and can be requeued. None is delivered after the purge.
func TestMessageNotBothDeliveredAndPurged(t *testing.T) {
	for name, take := range map[string]func(t *testing.T, s *client, in *inbox){
		"consume": func(t *testing.T, s *client, in *inbox) { s.mustConsume(t, mq.ConsumeSpec{Queue: "q"}, in) },
		"get": func(t *testing.T, s *client, in *inbox) {
			if d, ok, err := s.Get(t.Context(), "q", false); err != nil {
				t.Error(err)
			} else if ok {
				in.Deliver(d)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			runSimulated(t, func(t *testing.T) {
				h := newCluster(t, 3, 1)
				s, other, in := h.nodes[1].open(t), h.nodes[2].open(t), newInbox()
				s.mustDeclare(t, durableQueue)
				s.publishNumbers(t, "q", 3)
				s.settle(t, mq.Requeue, s.mustGet(t, "q")) // the delivered high-water mark is committed
				unblock, purged := h.delayCommit(t, 1), make(chan uint32, 1)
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
				if n, got := int(<-purged), len(in.all()); n+got != 3 {
					t.Errorf("%d messages purged and %d delivered, want 3 in total", n, got)
				}
			})
		})
	}
}
