package meta

import (
	"testing"

	"warren/mq"
)

func args(kv ...any) mq.Table {
	var t mq.Table
	for i := 0; i < len(kv); i += 2 {
		t = append(t, mq.Field{Key: kv[i].(string), Value: kv[i+1]})
	}
	return t
}

func TestQueueEquivalence(t *testing.T) {
	const prefix = "inequivalent arg "
	for _, c := range []struct {
		declared, redeclared mq.Table
		change               func(*QueueDeclare)
		want                 string // "" for equivalent
	}{
		{change: func(q *QueueDeclare) {}},
		{change: func(q *QueueDeclare) { q.Durable = false },
			want: "'durable' for queue 'q' in vhost '/': received 'false' but current is 'true'"},
		{change: func(q *QueueDeclare) { q.AutoDelete = true },
			want: "'auto_delete' for queue 'q' in vhost '/': received 'true' but current is 'false'"},
		{declared: args("x-max-length", int64(5)),
			want: "'x-max-length' for queue 'q' in vhost '/': received none but current is the value '5' of type 'long'"},
		{redeclared: args("x-message-ttl", int32(60)),
			want: "'x-message-ttl' for queue 'q' in vhost '/': received the value '60' of type 'signedint' but current is none"},
		{declared: args("x-expires", int32(1)), redeclared: args("x-expires", int32(2)),
			want: "'x-expires' for queue 'q' in vhost '/': received '2' but current is '1'"},
		{declared: args("x-max-length", int64(5)), redeclared: args("x-max-length", int8(5))},
		{declared: args("x-max-length", int64(5)), redeclared: args("x-max-length", "5"),
			want: "'x-max-length' for queue 'q' in vhost '/': received '5' but current is '5'"},
		{declared: args("x-dead-letter-exchange", "a"), redeclared: args("x-dead-letter-exchange", "b"),
			want: "'x-dead-letter-exchange' for queue 'q' in vhost '/': received 'b' but current is 'a'"},
		{declared: args("x-single-active-consumer", true), redeclared: args("x-single-active-consumer", true)},
		{declared: args("x-unheard-of", "a"), redeclared: args("x-unheard-of", "b")},
		{declared: args("x-queue-type", "quorum")},
		{redeclared: args("x-queue-type", "classic")},
		{declared: args("x-queue-type", "classic"), redeclared: args("x-queue-type", "quorum")},
		{declared: args("x-queue-type", "quorum"), redeclared: args("x-queue-type", "stream"),
			want: "'x-queue-type' for queue 'q' in vhost '/': received 'stream' but current is 'quorum'"},
		{redeclared: args("x-queue-type", "stream"),
			want: "'x-queue-type' for queue 'q' in vhost '/': received 'stream' but current is 'classic'"},
	} {
		l := newLog(t)
		first := durableQueue("q")
		first.Args = c.declared
		l.mustApply(first)
		second := durableQueue("q")
		second.Args = c.redeclared
		if c.change != nil {
			c.change(&second)
		}
		r := l.applyOne(second)
		if c.want == "" {
			if r.Err != nil {
				t.Errorf("declared with %v, redeclared with %v: error = %v, want none", c.declared, c.redeclared, r.Err)
			}
			if got := l.state.View().Queue("/", "q").Args; len(got) != len(c.declared) {
				t.Errorf("redeclaring changed the arguments from %v to %v", c.declared, got)
			}
			continue
		}
		checkError(t, r, mq.PreconditionFailed, prefix+c.want)
	}
}

func TestExclusiveQueueLockedToConnection(t *testing.T) {
	const lockedText = "cannot obtain exclusive access to locked queue 'x' in vhost '/'. It could be originally " +
		"declared on another connection or the exclusive property value does not match that of the original declaration."
	l := newLog(t)
	incarnation := l.beginIncarnation("n1")
	l.mustApply(exclusiveQueue("x", incarnation, 7))
	l.mustApply(exclusiveQueue("x", incarnation, 7))
	checkError(t, l.applyOne(exclusiveQueue("x", incarnation, 8)), mq.ResourceLocked, lockedText)
	checkError(t, l.applyOne(durableQueue("x")), mq.ResourceLocked, lockedText)
	l.mustApply(durableQueue("y"))
	if r := l.applyOne(exclusiveQueue("y", incarnation, 7)); r.Err == nil || r.Err.Code != mq.ResourceLocked {
		t.Errorf("exclusive redeclaration of a shared queue: error = %v, want 405", r.Err)
	}
}

func TestExchangeEquivalence(t *testing.T) {
	for _, c := range []struct {
		change func(*ExchangeDeclare)
		want   string
	}{
		{func(x *ExchangeDeclare) {}, ""},
		{func(x *ExchangeDeclare) { x.Args = append(x.Args, mq.Field{Key: "x-other", Value: "ignored"}) }, ""},
		{func(x *ExchangeDeclare) { x.Type = "topic" }, "'type' for exchange 'x' in vhost '/': received 'topic' but current is 'fanout'"},
		{func(x *ExchangeDeclare) { x.Durable = false }, "'durable' for exchange 'x' in vhost '/': received 'false' but current is 'true'"},
		{func(x *ExchangeDeclare) { x.AutoDelete = true }, "'auto_delete' for exchange 'x' in vhost '/': received 'true' but current is 'false'"},
		{func(x *ExchangeDeclare) { x.Internal = true }, "'internal' for exchange 'x' in vhost '/': received 'true' but current is 'false'"},
		{func(x *ExchangeDeclare) { x.Args = nil }, "'alternate-exchange' for exchange 'x' in vhost '/': received none but current is the value 'ae' of type 'longstr'"},
	} {
		l := newLog(t)
		x := fanoutExchange("x")
		x.Args = args("alternate-exchange", "ae")
		l.mustApply(x)
		c.change(&x)
		r := l.applyOne(x)
		if c.want == "" && r.Err != nil {
			t.Errorf("equivalent redeclaration: error = %v, want none", r.Err)
		}
		if c.want != "" {
			checkError(t, r, mq.PreconditionFailed, "inequivalent arg "+c.want)
		}
	}
}
