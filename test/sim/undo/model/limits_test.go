package model

import (
	"slices"
	"testing"

	"warren/test/sim/undo/ops"
)

// publishMore adds the messages of a new connection, and returns their IDs.
func (b *builder) publishMore(count int) (ids []int) {
	during, first := b.next(), len(b.Messages)
	for id := first; id < first+count; id++ {
		b.Messages = append(b.Messages, &Message{Span: during, ID: id, Queue: ops.First})
		b.Messages[id].First, ids = b.Messages[first], append(ids, id)
	}
	return ids
}

func TestOldestOfTheSmallestEntriesIsEvicted(t *testing.T) {
	for name, c := range map[string]struct {
		missing int // the index of the purge whose messages do not return
		want    string
	}{
		"the oldest small one": {1, ""},
		"none":                 {-1, Removal},
		"the large one":        {0, Conservation},
		"a newer small one":    {2, Conservation},
	} {
		b := &builder{History: History{Program: ops.Program{Queues: []string{ops.First}}, IsComplete: true}}
		var entries []*Entry
		var ids []int
		for i := range ops.EntriesKept + 1 {
			published, e := b.publishMore(max(1, 2-i)), b.purge()
			if i != c.missing {
				entries, ids = append(entries, e), append(ids, published...)
			}
		}

		for _, e := range entries {
			b.undo(e)
		}
		b.consume(Delivery{Settlement: ops.Ack}, ids...)

		violations := Check(&b.History)
		if c.want == "" && len(violations) > 0 || c.want != "" && !slices.ContainsFunc(violations, func(v Violation) bool { return v.Property == c.want }) {
			t.Errorf("%s: got %v, want %q", name, violations, c.want)
		}
	}
}

func TestReplayAddsNoEarlierAcknowledgement(t *testing.T) {
	b := &builder{History: History{Program: ops.Program{KeepMs: 3_600_000}, IsComplete: true}}
	ids := b.publishMore(300)
	for _, id := range ids {
		b.consume(Delivery{Settlement: ops.Ack}, id)
	}

	replay := b.run(ops.Step{Op: ops.Replay, Queue: ops.First}, nil)
	replay.Period.From = replay.From
	b.consume(Delivery{Settlement: ops.Ack, IsCopy: true}, ids[len(ids)-1])

	if len(Check(&b.History)) == 0 {
		t.Error("a copy from before the period has passed")
	}
}

func TestUndoneMessagesComeBeforeNewerOnes(t *testing.T) {
	for _, isUndoneFirst := range []bool{true, false} {
		b := &builder{History: History{Program: ops.Program{Queues: []string{ops.First}}, IsComplete: true}}
		undone, e := b.publishMore(1), b.purge()
		ids := slices.Concat(undone, b.publishMore(1))
		b.undo(e)

		if !isUndoneFirst {
			slices.Reverse(ids)
		}
		b.consume(Delivery{Settlement: ops.Ack}, ids...)

		if violations := Check(&b.History); (len(violations) == 0) != isUndoneFirst {
			t.Errorf("%v: got %v", ids, violations)
		}
	}
}
