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
	build    func(b *historyBuilder, invalid bool)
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
		{"an unconfirmed message may be lost", Conservation, func(b *historyBuilder, invalid bool) {
			b.declare("q", nil)
			if m := b.publish("q"); !invalid {
				m.Outcome = history.Unknown
			}
		}},
		{"a cleared length policy must not drop messages", Conservation, func(b *historyBuilder, invalid bool) {
			b.declare("q", nil)
			b.addRequest(ops.Step{Op: ops.SetPolicy, Name: "p", Pattern: "q", Args: ops.Table{"max-length": 1}})
			if invalid {
				b.addRequest(ops.Step{Op: ops.ClearPolicy, Name: "p"})
			}
			b.publish("q")
			b.get("q", b.publish("q").ID, ops.Ack)
		}},
		{"a length limit drops only the excess", Conservation, func(b *historyBuilder, invalid bool) {
			b.declare("q", ops.Table{"x-max-length": 1})
			b.publish("q")
			if !invalid {
				b.get("q", b.publish("q").ID, ops.Ack)
			}
		}},
		{"a dead letter survives the deletion of its source queue", Conservation, func(b *historyBuilder, invalid bool) {
			b.declareWithDeadLetters()
			b.get("q", b.publish("q").ID, ops.Reject)
			b.addRequest(ops.Step{Op: ops.DeleteQueue, Queue: "q"})
			if !invalid {
				b.get("dead", 0, ops.Ack, rejectedDeath("q"))
			}
		}},
		{"only a failure counts towards a delivery limit", Conservation, func(b *historyBuilder, invalid bool) {
			b.declare("q", ops.Table{"x-delivery-limit": 0})
			if d := b.get("q", b.publish("q").ID, ops.Fail); invalid {
				d.Settlement = ops.Requeue
			}
		}},
	})
}

func TestOriginAndUniqueness(t *testing.T) {
	checkPairs(t, []historyPair{
		{"an acknowledged message is not dead-lettered", Origin, func(b *historyBuilder, invalid bool) {
			b.declareWithDeadLetters()
			if d := b.get("q", b.publish("q").ID, ops.Reject); invalid {
				d.Settlement = ops.Ack
			}
			b.get("dead", 0, ops.Ack, rejectedDeath("q"))
		}},
		{"a redelivery sets redelivered", Uniqueness, func(b *historyBuilder, invalid bool) {
			b.declare("q", nil)
			b.get("q", b.publish("q").ID, ops.Requeue)
			b.get("q", 0, ops.Ack).Redelivered = !invalid
		}},
		{"an acknowledgement survives the crash of another node", Uniqueness, func(b *historyBuilder, invalid bool) {
			b.declare("q", nil)
			b.get("q", b.publish("q").ID, ops.Ack)
			b.addFault(map[bool]fault.Kind{false: fault.Isolate, true: fault.Kill}[invalid])
			b.get("q", 0, ops.Ack).Redelivered = true
		}},
	})
}

func TestOrder(t *testing.T) {
	checkPairs(t, []historyPair{
		{"overtaken by a later message", Order, func(b *historyBuilder, invalid bool) {
			b.declare("q", ops.Table{"x-max-priority": 1})
			if _, later := b.publish("q"), b.publish("q"); !invalid {
				later.Priority = 1
			}
			b.get("q", 1, ops.Ack)
			b.get("q", 0, ops.Ack)
		}},
		{"missed after a requeue", Order, func(b *historyBuilder, invalid bool) {
			b.declare("q", map[bool]ops.Table{false: {"x-delayed-retry-min": 60_000}}[invalid])
			b.get("q", b.publish("q").ID, ops.Requeue)
			b.addRequest(ops.Step{Op: ops.Get, Queue: "q"}).Empty = true
			b.get("q", 0, ops.Ack).Redelivered = true
		}},
	})
}

func TestBackupAccessAndExpiry(t *testing.T) {
	checkPairs(t, []historyPair{
		{"a backup contains the queued messages", Backup, func(b *historyBuilder, invalid bool) {
			b.declare("q", nil)
			b.publish("q")
			if backup := b.addRequest(ops.Step{Op: ops.Backup}); !invalid {
				backup.SavedMessages = []history.SavedMessage{{Queue: "q"}}
			}
			b.get("q", 0, ops.Ack)
		}},
		{"a deleted user cannot log in", Access, func(b *historyBuilder, invalid bool) {
			b.addRequest(ops.Step{Op: ops.AddUser, Password: "secret"})
			b.addRequest(ops.Step{Op: ops.SetUserTags, Tag: "administrator"})
			if deletion := b.addRequest(ops.Step{Op: ops.DeleteUser}); !invalid {
				deletion.Outcome = history.Unknown
			}
			b.addRequest(ops.Step{Op: ops.HTTPLogin, Password: "secret"})
		}},
		{"a queue must not expire before x-expires", Progress, func(b *historyBuilder, invalid bool) {
			b.declare("q", ops.Table{"x-expires": map[bool]int{false: 1000, true: 60_000}[invalid]})
			r := b.addRequest(ops.Step{Op: ops.Get, Queue: "q"})
			r.Outcome, r.Code = history.Refused, notFound
		}},
	})
}
