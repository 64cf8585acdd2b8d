package model

import (
	"slices"
	"testing"
	"time"

	"warren/test/sim/queue/history"
	"warren/test/sim/queue/ops"
)

func TestUserMovePermissions(t *testing.T) {
	spanInSeconds := func(from, to time.Duration) span { return span{From: from * time.Second, To: to * time.Second} }
	for _, revocation := range []ops.Step{
		{Op: ops.DeleteUser}, {Op: ops.SetUserTags}, {Op: ops.ClearPermissions},
		{Op: ops.SetTopicPermissions, Exchange: "x", Pattern: "^$"},
	} {
		for name, c := range map[string]struct {
			start         span
			progress      []span
			wantViolation bool
		}{
			"one step ends after the revocation": {spanInSeconds(10, 11), []span{spanInSeconds(21, 22)}, false},
			"two steps end after the revocation": {spanInSeconds(10, 11), []span{spanInSeconds(21, 22), spanInSeconds(23, 24)}, true},
			"move starts during the revocation":  {spanInSeconds(19, 22), nil, false},
			"move starts after the revocation":   {spanInSeconds(21, 22), nil, true},
		} {
			h := &history.History{}
			for i, s := range []ops.Step{
				{Op: ops.AddUser}, {Op: ops.SetUserTags, Tag: "management"}, {Op: ops.SetPermissions, Pattern: ".*"},
				{Op: ops.DeclareQueue, Queue: "q"}, {Op: ops.DeclareExchange, Exchange: "x", Type: "topic"},
			} {
				h.Requests = append(h.Requests, &history.Request{
					Step: s, Span: spanInSeconds(time.Duration(i), time.Duration(i)), Outcome: history.Done, Channel: &history.Channel{Connection: &history.Connection{}},
				})
			}
			h.Requests = append(h.Requests, &history.Request{Step: revocation, Span: spanInSeconds(20, 20), Outcome: history.Done}, &history.Request{
				Step: ops.Step{Op: ops.MoveMessages, AsUser: true, Queue: "q", ToExchange: "x", Key: "a"},
				Span: span{From: c.start.From, To: time.Minute}, AcceptedAt: c.start.To, Progress: c.progress,
			})
			violations := Check(h, Broker{Latency: time.Millisecond})
			if slices.ContainsFunc(violations, func(v Violation) bool { return v.Property == Access }) != c.wantViolation {
				t.Errorf("%s, %s: unexpected result of the access check: %v", revocation.Op, name, violations)
			}
		}
	}
}

func TestRetryMovesOnlyCountedGroup(t *testing.T) {
	retry := func(b *historyBuilder, reason string, countedBefore bool) {
		b.declareWithDeadLetters()
		startTime := b.now
		b.get("q", b.publish("q").ID, ops.Reject)
		r := b.addRequest(ops.Step{Op: ops.MoveMessages, Queue: "dead", ToOrigin: true, Group: true})
		r.RetriedGroup, r.CountedAt = history.Death{Queue: "q", Reason: reason}, choose(countedBefore, r.From, startTime)
		b.get("q", 0, ops.Ack, rejectedDeath("q"))
	}
	checkPairs(t, []historyPair{
		{"dead letter with another reason is not retried", Origin, func(b *historyBuilder, invalid bool) { retry(b, choose(invalid, "rejected", "expired"), false) }},
		{"dead letter that arrives after the count is not retried", Origin, func(b *historyBuilder, invalid bool) { retry(b, "rejected", invalid) }},
	})
}
