package meta

import (
	"slices"
	"testing"

	"warren/mq"
)

func newStreamLog(t *testing.T) *testLog {
	l := newLog(t)
	l.mustApply(StreamGroupAdd{ID: mq.FirstStreamGroup, Replicas: []mq.NodeID{"n1"}})
	return l
}

func streamDeclare(name string, args ...mq.Field) QueueDeclare {
	return QueueDeclare{VHost: "/", Name: name, Durable: true, Group: mq.FirstStreamGroup, Args: append(args, mq.Field{Key: "x-queue-type", Value: "stream"})}
}

func TestStreamGroupAddKeepsInitialMembers(t *testing.T) {
	l := newStreamLog(t)
	secondAdd := StreamGroupAdd{ID: mq.FirstStreamGroup, Replicas: []mq.NodeID{"n2"}}
	l.mustApply(secondAdd)
	v := l.state.View()
	if members, _ := v.InitialMembers(secondAdd.ID); !slices.Equal(members, []mq.NodeID{"n1"}) || !slices.Equal(v.Group(secondAdd.ID).Replicas, members) {
		t.Errorf("initial members %v, replicas %v; want [n1] for both", members, v.Group(secondAdd.ID).Replicas)
	}
	l.mustApply(MarkGroupStarted(secondAdd.ID))
	l.mustApply(secondAdd)
	if members, _ := l.state.View().InitialMembers(secondAdd.ID); len(members) > 0 {
		t.Errorf("initial members = %v after the start, want none", members)
	}
}

func TestGroupKindMismatchRefused(t *testing.T) {
	l := newStreamLog(t)
	stream, queue := l.mustApply(streamDeclare("s")).Value.(Declared).Queue, l.mustApply(durableQueue("q")).Value.(Declared).Queue
	misplacedStream, misplacedQueue := streamDeclare("t"), durableQueue("r")
	misplacedStream.Group, misplacedQueue.Group = queue.Group, stream.Group
	for _, op := range []Op{
		misplacedStream, misplacedQueue, ExchangeDeclareWithQueue{fanoutExchange("x"), RoleRecentHistory, stream.Group},
		QueueLeave{ID: queue.ID, To: stream.Group}, QueueLeave{ID: stream.ID, To: queue.Group}, QueueLeaveIf{stream.location(), queue.Group},
	} {
		if r := l.applyOne(op); r.Err == nil || r.Err.Code != mq.PreconditionFailed {
			t.Errorf("%+v: got %v, want 406", op, r.Err)
		}
	}
}

// The expected results are those of RabbitMQ 4.3.
func TestPolicyMatchingForStreams(t *testing.T) {
	for _, c := range []struct {
		applyTo               string
		definition            []any
		wantStream, wantQueue bool
	}{
		{ApplyToAll, []any{"max-length-bytes", int64(1)}, true, true},
		{ApplyToStreams, []any{"max-length-bytes", int64(1)}, true, false},
		{ApplyToClassic, []any{"max-length-bytes", int64(1)}, false, true},
		{ApplyToQueues, []any{"max-age", "2h", "max-length-bytes", int64(1)}, true, false},
		{ApplyToQueues, []any{"max-length-bytes", int64(1), "message-ttl", int64(1)}, false, true},
		{ApplyToAll, []any{"max-age", "2h", "message-ttl", int64(1)}, false, false},
		{ApplyToQueues, []any{"consumer-timeout", int64(1), "federation-upstream-set", "all"}, true, true},
	} {
		l := newStreamLog(t)
		l.mustApply(streamDeclare("s"))
		l.mustApply(durableQueue("q"))
		l.mustApply(withApplyTo(c.applyTo, policyOp("p", "", 0, c.definition...)))
		stream, queue := l.state.View().Queue("/", "s"), l.state.View().Queue("/", "q")
		if (stream.Policy() != nil) != c.wantStream || (queue.Policy() != nil) != c.wantQueue {
			t.Errorf("%+v: unexpected policies: stream has %v, queue has %v", c, stream.Policy(), queue.Policy())
		}
		if _, ok := stream.EffectiveArgs().Get("x-consumer-timeout"); ok {
			t.Errorf("%+v: effective arguments of the stream = %v, want no x-consumer-timeout", c, stream.EffectiveArgs())
		}
	}
}

func TestPolicyOverridesStreamArgument(t *testing.T) {
	l := newStreamLog(t)
	l.mustApply(streamDeclare("s", mq.Field{Key: "x-max-length-bytes", Value: int64(5)}))
	l.mustApply(policyOp("p", "", 0, "max-length-bytes", int64(9)))
	if n, _ := l.state.View().Queue("/", "s").EffectiveArgs().Int("x-max-length-bytes"); n != 9 {
		t.Errorf("the limit is %d, want 9", n)
	}
}

func TestStreamRedeclare(t *testing.T) {
	l := newStreamLog(t)
	age := func(text string) mq.Field { return mq.Field{Key: "x-max-age", Value: text} }
	l.mustApply(streamDeclare("s", age("1h")))
	l.mustApply(streamDeclare("s", age("60m"), mq.Field{Key: "x-message-ttl", Value: int64(1)}))
	checkError(t, l.applyOne(streamDeclare("s", age("2h"))), mq.PreconditionFailed,
		"inequivalent arg 'x-max-age' for queue 's' in vhost '/': received '7200000' but current is '3600000'")
	queue := durableQueue("q")
	l.mustApply(queue)
	queue.Args = mq.Table{age("1h")}
	l.mustApply(queue)
}
