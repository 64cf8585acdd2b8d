package model

import (
	"slices"
	"testing"
	"time"

	"warren/test/sim/queue/history"
	"warren/test/sim/queue/ops"
)

func TestUserMovePermissions(t *testing.T) {
	during := func(from, to time.Duration) span { return span{From: from * time.Second, To: to * time.Second} }
	for _, revocation := range []ops.Step{
		{Op: ops.DeleteUser}, {Op: ops.SetUserTags}, {Op: ops.ClearPermissions},
		{Op: ops.SetTopicPermissions, Exchange: "x", Pattern: "^$"},
	} {
		for name, c := range map[string]struct {
			start    span
			progress []span
			violates bool
		}{
			"one step ends after the revocation": {during(10, 11), []span{during(21, 22)}, false},
			"two steps end after the revocation": {during(10, 11), []span{during(21, 22), during(23, 24)}, true},
			"move starts during the revocation":  {during(19, 22), nil, false},
			"move starts after the revocation":   {during(21, 22), nil, true},
		} {
			h := &history.History{}
			for i, s := range []ops.Step{
				{Op: ops.AddUser}, {Op: ops.SetUserTags, Tag: "management"}, {Op: ops.SetPermissions, Pattern: ".*"},
				{Op: ops.DeclareQueue, Queue: "q"}, {Op: ops.DeclareExchange, Exchange: "x", Type: "topic"},
			} {
				h.Requests = append(h.Requests, &history.Request{
					Step: s, Span: during(time.Duration(i), time.Duration(i)), Outcome: history.Done, Channel: &history.Channel{Connection: &history.Connection{}},
				})
			}
			h.Requests = append(h.Requests, &history.Request{Step: revocation, Span: during(20, 20), Outcome: history.Done}, &history.Request{
				Step: ops.Step{Op: ops.MoveMessages, AsUser: true, Queue: "q", ToExchange: "x", Key: "a"},
				Span: span{From: c.start.From, To: time.Minute}, Accepted: c.start.To, Progress: c.progress,
			})
			found := Check(h, Broker{Latency: time.Millisecond})
			if slices.ContainsFunc(found, func(v Violation) bool { return v.Property == Access }) != c.violates {
				t.Errorf("%s, %s: unexpected result of the access check: %v", revocation.Op, name, found)
			}
		}
	}
}

func TestRetryMovesOnlyCountedGroup(t *testing.T) {
	retry := func(s *historyBuilder, reason string, countedBefore bool) {
		s.declareWithDeadLetters()
		counted := s.now
		s.get("q", s.publish("q").ID, ops.Reject)
		r := s.do(ops.Step{Op: ops.MoveMessages, Queue: "dead", ToOrigin: true, Group: true})
		r.Retried, r.Counted = history.Death{Queue: "q", Reason: reason}, either(countedBefore, r.From, counted)
		s.get("q", 0, ops.Ack, rejectedIn("q"))
	}
	checkPairs(t, []historyPair{
		{"dead letter with another reason is not retried", Origin, func(s *historyBuilder, wrong bool) { retry(s, either(wrong, "rejected", "expired"), false) }},
		{"dead letter that arrives after the count is not retried", Origin, func(s *historyBuilder, wrong bool) { retry(s, "rejected", wrong) }},
	})
}
