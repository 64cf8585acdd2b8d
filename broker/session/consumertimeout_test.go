package session

import (
	"slices"
	"testing"

	"warren/mq"
)

func TestRecallReportsOnlyUnsettledDeliveries(t *testing.T) {
	sink := &recallSink{}
	c := &consumer{sink: sink, session: &Session{}}
	for seq := range mq.Seq(5) {
		c.deliver(mq.Delivery{Seq: seq + 1}, 1)
	}
	c.removeUnacked(2, 3)
	new(tracker).recallLocked(c, []mq.Seq{1, 2, 4, 9}, false, 0)
	new(tracker).recallLocked(c, []mq.Seq{4}, false, 0)
	if got := sink.recalled; !slices.Equal(got, []mq.Seq{1, 4}) {
		t.Errorf("recalled = %v, want [1 4]", got)
	}
	if held := c.unacked.Keys(); !slices.Equal(held, []mq.Seq{5}) {
		t.Errorf("unacked = %v, want [5]", held)
	}
}

type recallSink struct{ recalled []mq.Seq }

func (*recallSink) Deliver(mq.Delivery)      {}
func (*recallSink) Cancelled(error)          {}
func (r *recallSink) Recalled(seqs []mq.Seq) { r.recalled = append(r.recalled, seqs...) }
