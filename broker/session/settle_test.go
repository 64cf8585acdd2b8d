package session

import (
	"testing"
	"testing/synctest"
	"time"

	"warren/mq"
)

func TestManyRejectsWaitForTheirCommitButNotForEver(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const n = 3 * rangeMax
		h := newHome(noLane{}, Rules{})
		h.Begin(1, 1)
		defer h.Outboxes.End(1)
		s, q := addSession(t, h), h.meta.View().Queue("/", "q")
		c := s.getter(q)
		var held []mq.Held
		for seq := range mq.Seq(n) {
			c.unacked.Set(seq+1, struct{}{})
			held = append(held, mq.Held{Consumer: c.id, Group: q.Group, Queue: q.ID, Seq: seq + 1})
		}
		go s.Settle(t.Context(), mq.Settlement{Verdict: mq.Discard, Held: held})
		for _, want := range []int{n - rangeMax, 0} {
			synctest.Wait()
			if _, left := c.prepareResume(); len(left) != want {
				t.Errorf("%d rejects are not sent, want %d", len(left), want)
			}
			<-time.After(rejectsWait)
		}
	})
}
