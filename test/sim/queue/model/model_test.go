package model

import (
	"slices"
	"testing"

	"warren/test/harness/fault"
	"warren/test/sim/queue/history"
	"warren/test/sim/queue/ops"
)

// historyPair builds a valid history and, with one change, a history that violates a property.
type historyPair struct {
	name     string
	property Property
	build    func(s *historyBuilder, invalid bool)
}

func checkPairs(t *testing.T, pairs []historyPair) {
	for _, c := range pairs {
		t.Run(c.name, func(t *testing.T) {
			valid, invalid := newHistoryBuilder(), newHistoryBuilder()
			c.build(valid, false)
			c.build(invalid, true)
			if got := valid.violations(); len(got) > 0 {
				t.Errorf("valid history: violations = %v, want none", got)
			}
			if got := invalid.violations(); !slices.Contains(got, c.property) {
				t.Errorf("invalid history: violations = %v, want %s", got, c.property)
			}
		})
	}
}

func rejectedDeath(queue string) history.Death {
	return history.Death{Queue: queue, Reason: reasonRejected, Count: 1}
}

func TestConservation(t *testing.T) {
	checkPairs(t, []historyPair{
		{"an unconfirmed message may be lost", Conservation, func(s *historyBuilder, wrong bool) {
			s.declare("q", nil)
			if m := s.publish("q"); !wrong {
				m.Outcome = history.Unknown
			}
		}},
		{"a cleared length policy must not drop messages", Conservation, func(s *historyBuilder, wrong bool) {
			s.declare("q", nil)
			s.addRequest(ops.Step{Op: ops.SetPolicy, Name: "p", Pattern: "q", Args: ops.Table{"max-length": 1}})
			if wrong {
				s.addRequest(ops.Step{Op: ops.ClearPolicy, Name: "p"})
			}
			s.publish("q")
			s.get("q", s.publish("q").ID, ops.Ack)
		}},
		{"a length limit drops only the excess", Conservation, func(s *historyBuilder, wrong bool) {
			s.declare("q", ops.Table{"x-max-length": 1})
			s.publish("q")
			if !wrong {
				s.get("q", s.publish("q").ID, ops.Ack)
			}
		}},
		{"a dead letter survives the deletion of its source queue", Conservation, func(s *historyBuilder, wrong bool) {
			s.declareWithDeadLetters()
			s.get("q", s.publish("q").ID, ops.Reject)
			s.addRequest(ops.Step{Op: ops.DeleteQueue, Queue: "q"})
			if !wrong {
				s.get("dead", 0, ops.Ack, rejectedDeath("q"))
			}
		}},
		{"only a failure counts towards a delivery limit", Conservation, func(s *historyBuilder, wrong bool) {
			s.declare("q", ops.Table{"x-delivery-limit": 0})
			if d := s.get("q", s.publish("q").ID, ops.Fail); wrong {
				d.Settlement = ops.Requeue
			}
		}},
	})
}

func TestOriginAndUniqueness(t *testing.T) {
	checkPairs(t, []historyPair{
		{"an acknowledged message is not dead-lettered", Origin, func(s *historyBuilder, wrong bool) {
			s.declareWithDeadLetters()
			if d := s.get("q", s.publish("q").ID, ops.Reject); wrong {
				d.Settlement = ops.Ack
			}
			s.get("dead", 0, ops.Ack, rejectedDeath("q"))
		}},
		{"a redelivery sets redelivered", Uniqueness, func(s *historyBuilder, wrong bool) {
			s.declare("q", nil)
			s.get("q", s.publish("q").ID, ops.Requeue)
			s.get("q", 0, ops.Ack).Redelivered = !wrong
		}},
		{"an acknowledgement survives the crash of another node", Uniqueness, func(s *historyBuilder, wrong bool) {
			s.declare("q", nil)
			s.get("q", s.publish("q").ID, ops.Ack)
			s.addFault(map[bool]fault.Kind{false: fault.Isolate, true: fault.Kill}[wrong])
			s.get("q", 0, ops.Ack).Redelivered = true
		}},
	})
}

func TestOrder(t *testing.T) {
	checkPairs(t, []historyPair{
		{"overtaken by a later message", Order, func(s *historyBuilder, wrong bool) {
			s.declare("q", ops.Table{"x-max-priority": 1})
			if _, later := s.publish("q"), s.publish("q"); !wrong {
				later.Priority = 1
			}
			s.get("q", 1, ops.Ack)
			s.get("q", 0, ops.Ack)
		}},
		{"missed after a requeue", Order, func(s *historyBuilder, wrong bool) {
			s.declare("q", map[bool]ops.Table{false: {"x-delayed-retry-min": 60_000}}[wrong])
			s.get("q", s.publish("q").ID, ops.Requeue)
			s.addRequest(ops.Step{Op: ops.Get, Queue: "q"}).Empty = true
			s.get("q", 0, ops.Ack).Redelivered = true
		}},
	})
}

func TestBackupAccessAndExpiry(t *testing.T) {
	checkPairs(t, []historyPair{
		{"a backup contains the queued messages", Backup, func(s *historyBuilder, wrong bool) {
			s.declare("q", nil)
			s.publish("q")
			if backup := s.addRequest(ops.Step{Op: ops.Backup}); !wrong {
				backup.SavedMessages = []history.SavedMessage{{Queue: "q"}}
			}
			s.get("q", 0, ops.Ack)
		}},
		{"a deleted user cannot log in", Access, func(s *historyBuilder, wrong bool) {
			s.addRequest(ops.Step{Op: ops.AddUser, Password: "secret"})
			s.addRequest(ops.Step{Op: ops.SetUserTags, Tag: "administrator"})
			if deletion := s.addRequest(ops.Step{Op: ops.DeleteUser}); !wrong {
				deletion.Outcome = history.Unknown
			}
			s.addRequest(ops.Step{Op: ops.HTTPLogin, Password: "secret"})
		}},
		{"a queue must not expire before x-expires", Progress, func(s *historyBuilder, wrong bool) {
			s.declare("q", ops.Table{"x-expires": map[bool]int{false: 1000, true: 60_000}[wrong]})
			r := s.addRequest(ops.Step{Op: ops.Get, Queue: "q"})
			r.Outcome, r.Code = history.Refused, notFound
		}},
	})
}
