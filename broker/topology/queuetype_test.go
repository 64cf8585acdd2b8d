package topology

import (
	"testing"

	"warren/fsm/meta"
	"warren/mq"
)

func TestDefaultQueueTypeOnlyForEligibleQueues(t *testing.T) {
	quorum := &meta.VHost{DefaultQueueType: "quorum"}
	for _, c := range []struct {
		vhost *meta.VHost
		op    mq.QueueDeclare
		want  string
	}{
		{quorum, mq.QueueDeclare{Durable: true}, "quorum"},
		{quorum, mq.QueueDeclare{Durable: true, Args: mq.Table{{Key: "x-queue-type", Value: "classic"}}}, "classic"},
		{quorum, mq.QueueDeclare{}, ""},
		{quorum, mq.QueueDeclare{Durable: true, Exclusive: true}, ""},
		{quorum, mq.QueueDeclare{Durable: true, AutoDelete: true}, ""},
		{&meta.VHost{DefaultQueueType: "classic"}, mq.QueueDeclare{Durable: true}, ""},
		{nil, mq.QueueDeclare{Durable: true}, ""},
	} {
		if got, _ := withQueueType(c.vhost, c.op).String("x-queue-type"); got != c.want {
			t.Errorf("%+v: type %q, want %q", c.op, got, c.want)
		}
	}
}
