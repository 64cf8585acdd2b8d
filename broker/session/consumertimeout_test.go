package session

import (
	"slices"
	"testing"

	"warren/mq"
)

func TestRecallReportsOnlyUnsettledDeliveries(t *testing.T) {
	in := &recaller{}
	c := &consumer{sink: in, session: &Session{}}
	for seq := range mq.Seq(5) {
		c.deliver(mq.Delivery{Seq: seq + 1}, 1)
	}
	c.release(2, 3)
	new(tracker).recallLocked(c, []mq.Seq{1, 2, 4, 9})
	new(tracker).recallLocked(c, []mq.Seq{4})
	if got := in.taken; !slices.Equal(got, []mq.Seq{1, 4}) {
		t.Errorf("told of %v", got)
	}
	if held := c.unacked.Keys(); !slices.Equal(held, []mq.Seq{5}) {
		t.Errorf("holds %v", held)
	}
}

// recaller is a sink that minds what is taken back.
type recaller struct{ taken []mq.Seq }

func (*recaller) Deliver(mq.Delivery)      {}
func (*recaller) Cancelled(error)          {}
func (r *recaller) Recalled(seqs []mq.Seq) { r.taken = append(r.taken, seqs...) }
