package model

import (
	"slices"
	"testing"
	"time"

	"warren/test/sim/timeline"
	"warren/test/sim/undo/ops"
)

// builder writes a history in which each action has a second to itself.
type builder struct {
	History
	now time.Duration
}

func (b *builder) next() timeline.Span {
	b.now += time.Second
	return span(b.now, b.now+10*time.Millisecond)
}

func (b *builder) publish(count int) {
	during := b.next()
	for id := range count {
		b.Messages = append(b.Messages, &Message{Span: during, ID: id, Queue: ops.First})
		b.Messages[id].First = b.Messages[0]
	}
}

func (b *builder) run(s ops.Step, e *Entry) *Command {
	c := &Command{Span: b.next(), Step: s, Outcome: Done, Entry: e, Period: span(0, Never)}
	b.Commands = append(b.Commands, c)
	return c
}

func (b *builder) purge() *Entry {
	c := b.run(ops.Step{Op: ops.Purge, Queue: ops.First}, nil)
	return &Entry{Kind: "purge", Name: ops.First, At: c.From}
}

func (b *builder) undo(e *Entry) *Command { return b.run(ops.Step{Op: ops.Undo}, e) }

func (b *builder) replay() { b.run(ops.Step{Op: ops.Replay, Queue: ops.First}, nil) }

// consume adds deliveries that are like a template.
func (b *builder) consume(template Delivery, ids ...int) {
	template.Consumer = &Consumer{Span: b.next(), Queue: ops.First}
	template.At, template.Settled = template.Consumer.From, template.Consumer.Span
	b.Consumers = append(b.Consumers, template.Consumer)

	for _, id := range ids {
		d := template
		d.Message = b.Messages[id]
		b.Deliveries = append(b.Deliveries, &d)
	}
}

func TestRules(t *testing.T) {
	held, acked, ackedCopy := Delivery{}, Delivery{Settlement: ops.Ack}, Delivery{Settlement: ops.Ack, IsCopy: true}
	ackedAgain := Delivery{Settlement: ops.Ack, Redelivered: true}

	for name, c := range map[string]struct {
		want  string
		build func(b *builder)
	}{
		"an undo": {"", func(b *builder) {
			b.undo(b.purge())
			b.consume(acked, 0, 1)
		}},
		"no undo": {Removal, func(b *builder) {
			b.purge()
			b.consume(acked, 0, 1)
		}},
		"an undo after an erasure": {Removal, func(b *builder) {
			e := b.purge()
			b.run(ops.Step{Op: ops.Erase}, e)
			b.undo(e)
			b.consume(acked, 0, 1)
		}},
		"an undo after an erasure with an unknown outcome": {"", func(b *builder) {
			e := b.purge()
			erase := b.run(ops.Step{Op: ops.Erase}, e)
			erase.Outcome, erase.To = Unknown, Never
			b.undo(e)
			b.consume(acked, 0)
		}},
		"an undo of a permanent purge": {Removal, func(b *builder) {
			e := b.purge()
			b.Commands[0].Step.Permanent = true
			b.undo(e)
			b.consume(acked, 0, 1)
		}},
		"an undo that repeats": {Uniqueness, func(b *builder) {
			e := b.purge()
			b.undo(e)
			b.consume(acked, 0, 1)
			b.undo(e)
			b.consume(ackedAgain, 1)
		}},
		"an undo that reorders": {Order, func(b *builder) {
			b.undo(b.purge())
			b.consume(acked, 1, 0)
		}},
		"an undo that loses": {Conservation, func(b *builder) {
			b.undo(b.purge())
			b.consume(acked, 0)
		}},
		"an undo that forgets a delivery": {Redelivery, func(b *builder) {
			b.consume(held, 0)
			b.undo(b.purge())
			b.consume(acked, 0, 1)
		}},
		"a replay": {"", func(b *builder) {
			b.consume(acked, 0, 1)
			b.replay()
			b.consume(ackedCopy, 0, 1)
		}},
		"a replay that omits": {Conservation, func(b *builder) {
			b.consume(acked, 0, 1)
			b.replay()
			b.consume(ackedCopy, 0)
		}},
		"a replay that reorders": {Order, func(b *builder) {
			b.consume(acked, 0, 1)
			b.replay()
			b.consume(ackedCopy, 1, 0)
		}},
		"a replay of an unacknowledged message": {Origin, func(b *builder) {
			b.consume(acked, 0)
			b.replay()
			b.consume(acked, 1)
			b.consume(ackedCopy, 0, 1)
		}},
	} {
		t.Run(name, func(t *testing.T) {
			b := &builder{History: History{Program: ops.Program{KeepMs: 3_600_000}, IsComplete: true}}
			b.publish(2)
			c.build(b)

			violations := Check(&b.History)
			isOther := func(v Violation) bool { return v.Property != c.want }
			if slices.ContainsFunc(violations, isOther) || c.want != "" && len(violations) == 0 {
				t.Errorf("got %v, want only %q", violations, c.want)
			}
		})
	}
}
