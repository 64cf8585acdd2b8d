package session

import (
	"testing"

	"warren/internal/costtest"
	"warren/mq"
)

type discardingSink struct{ mq.Sink }

func (discardingSink) Deliver(mq.Delivery) {}

func TestOneHeldMessageDoesNotSlowLaterAcks(t *testing.T) {
	const window = 20
	costtest.Linear(t, 100_000, func(n int) func() {
		c := &consumer{session: &Session{}, sink: discardingSink{}}
		return func() {
			for seq := mq.Seq(1); seq <= mq.Seq(n); seq++ {
				c.deliver(mq.Delivery{Seq: seq}, 1)
				if seq > window+1 {
					c.removeUnacked(seq-window, seq-window)
				}
			}
			if held := c.unsettledCountLocked(); held != window+1 {
				t.Fatalf("%d messages are held, want %d", held, window+1)
			}
		}
	})
}
