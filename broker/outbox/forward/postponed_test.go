package forward

import (
	"testing"

	"warren/broker/route"
	"warren/fsm/meta"
	"warren/mq"
)

type recordedResult struct{ route.ParcelResult }

func (r *recordedResult) ConfirmParcel(result route.ParcelResult) { r.ParcelResult = result }

func TestPostponedTransferEndsWithAChangeOfRole(t *testing.T) {
	v := meta.New().View()
	for _, op := range []meta.Op{
		meta.ClusterInit{ClusterID: "c", Groups: [][]mq.NodeID{{"n"}}, DefaultVHost: "/"},
		meta.QueueDeclare{VHost: "/", Name: "q", Durable: true, Group: 1},
		meta.SiteChange{Role: meta.SiteStandby},
	} {
		v, _ = v.With(op)
	}
	var got recordedResult
	p := &route.Parcel{Targets: []route.Target{{Group: 1, Queues: []mq.QueueID{v.Queue("/", "q").ID}}}}
	f := &Forwarder{view: func() *meta.View { return v }} // without outboxes, which the transfer must not reach
	rest := f.enqueueInOrder([]transfer{{target: p.Targets[0], results: newParcelResults(p, &got, 0)}})
	if len(rest) > 0 || len(got.Owed) != 1 {
		t.Errorf("%d transfers remain, and the result is %+v", len(rest), got)
	}
}
