package session

import (
	"slices"
	"testing"

	"warren/mq"
)

func TestRevokeReportsOnlyUnsettledDeliveries(t *testing.T) {
	sink := &revokeSink{}
	c := &consumer{sink: sink, session: &Session{}}
	for seq := range mq.Seq(5) {
		c.deliver(mq.Delivery{Seq: seq + 1}, 1)
	}
	c.removeUnacked(2, 3)
	new(tracker).revokeLocked(c, []mq.Seq{1, 2, 4, 9}, false, 0)
	new(tracker).revokeLocked(c, []mq.Seq{4}, false, 0)
	if got := sink.revoked; !slices.Equal(got, []mq.Seq{1, 4}) {
		t.Errorf("revoked = %v, want [1 4]", got)
	}
	if held := c.unacked.Keys(); !slices.Equal(held, []mq.Seq{5}) {
		t.Errorf("unacked = %v, want [5]", held)
	}
}

type revokeSink struct{ revoked []mq.Seq }

func (*revokeSink) Deliver(mq.Delivery)     {}
func (*revokeSink) Cancelled(error)         {}
func (r *revokeSink) Revoked(seqs []mq.Seq) { r.revoked = append(r.revoked, seqs...) }
