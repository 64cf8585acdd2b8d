package meta

import "warren/internal/fields"

// condition is an operation that guards a number of following operations. If it fails, they are skipped and
// get its result.
type condition interface{ guardedCount() uint64 }

// Sequence makes each of the next Count operations guard the rest of them. They then have the same effect as the requests
// of a client that stops at its first error. It needs LevelSequences.
type Sequence struct{ Count uint64 }

func (Sequence) code() opcode { return opSequence }

func (o Sequence) layout(c *fields.Codec) Op {
	c.Uint(&o.Count)
	return o
}

// guard decides which operations of an entry are skipped. It depends only on the entry and its results, so all replicas agree.
type guard struct {
	skipped    uint64 // the number of operations that are still to be skipped
	inSequence uint64 // the number that remain of a Sequence
}

// skips is called once before each operation.
func (g *guard) skips() bool {
	g.inSequence -= min(g.inSequence, 1)
	if g.skipped == 0 {
		return false
	}

	g.skipped--
	return true
}

// note is called after each operation that was not skipped.
func (g *guard) note(op Op, hasFailed bool) {
	if sequence, ok := op.(Sequence); ok {
		g.inSequence = sequence.Count
	}
	if !hasFailed {
		return
	}

	g.skipped = g.inSequence
	if c, ok := op.(condition); ok {
		g.skipped = max(g.skipped, c.guardedCount())
	}
}
