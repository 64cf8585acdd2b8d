package meta

import "warren/internal/fields"

// QueueDeleteIf occurs only in the logs of releases whose leaders did not close a queue before its deletion. It deletes
// a queue only if that matches Expected, its effective x-expires is ExpiresMs (-1 for none), and it has not been
// redeclared since. The result's Value is whether it was deleted.
type QueueDeleteIf struct {
	Expected
	ExpiresMs  int64
	Redeclared uint64 // see Queue.Redeclared
}

func (o QueueDeleteIf) code() opcode {
	if o.Redeclared != 0 {
		return opDeleteRedeclared
	}
	return opQueueDeleteIf
}

func (o QueueDeleteIf) layout(c *fields.Codec) Op {
	o.Expected.layout(c)
	c.Int(&o.ExpiresMs)
	if o.Redeclared != 0 { // see blankOp
		c.Uint(&o.Redeclared)
	}
	return o
}

func (s *State) queueDeleteIf(op QueueDeleteIf) Result {
	if q := s.queueByID(op.ID); q == nil || q.location() != op.Expected || q.expiresMs() != op.ExpiresMs || q.Redeclared != op.Redeclared {
		return Result{Value: false}
	}
	return s.queueDelete(QueueDelete{IfID: op.ID})
}

func (q *Queue) expiresMs() int64 {
	if ms, ok := q.EffectiveArgs().Int("x-expires"); ok {
		return ms
	}
	return -1
}
