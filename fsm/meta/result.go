package meta

import (
	"cmp"
	"errors"
	"fmt"

	"warren/internal/fields"
	"warren/mq"
)

// ErrStale means that an operation was logged in a different Raft term than the one in which the leader
// prepared it, and had no effect. The proposer should prepare the operation again from a newer View.
var ErrStale = errors.New("decided in another term")

// Result is the outcome of an operation.
type Result struct {
	// Value is nil, a Declared, an mq.IncarnationID, a uint32 (node number) or a bool (whether anything
	// changed), depending on the operation.
	Value any
	// Err is the client-facing error if the operation was refused.
	Err *mq.Error
	// Stale means that nothing was changed and the operation may be proposed
	// again, unchanged.
	Stale bool
}

// Declared is the Value of the Result of a QueueDeclare.
type Declared struct {
	Queue   *Queue
	Created bool // false if an equivalent queue existed
}

// Error returns ErrStale, Err or nil.
func (r *Result) Error() error {
	switch {
	case r.Stale:
		return ErrStale
	case r.Err != nil:
		return r.Err
	}
	return nil
}

// The leader sends results to the requesting node as a u8 kind followed by its payload.
const (
	resultNone        = 0
	resultStale       = 1
	resultErr         = 2
	resultDeclared    = 3
	resultIncarnation = 4
	resultNumber      = 5
	resultBool        = 6
)

// ResultsLayout lists the results of operations, for the response to their proposer.
func ResultsLayout(results *[]Result, c *fields.Codec) { c.List(results, (*Result).layout) }

func (r *Result) kind() byte {
	if r.Stale {
		return resultStale
	}
	if r.Err != nil {
		return resultErr
	}

	switch r.Value.(type) {
	case nil:
		return resultNone
	case Declared:
		return resultDeclared
	case mq.IncarnationID:
		return resultIncarnation
	case uint32:
		return resultNumber
	case bool:
		return resultBool
	}
	panic(fmt.Sprintf("meta: a result holds %T", r.Value))
}

func (r *Result) layout(c *fields.Codec) {
	kind, decoded := r.kind(), Result{}
	switch c.Byte(&kind); kind {
	case resultStale:
		decoded.Stale = true
	case resultErr:
		decoded.Err = cmp.Or(r.Err, new(mq.Error))
		c.Uint(&decoded.Err.Code)
		c.Flags(&decoded.Err.ChannelOnly)
		c.Text(&decoded.Err.Text)
	case resultDeclared:
		v, _ := r.Value.(Declared)
		v.Queue = cmp.Or(v.Queue, new(Queue))
		c.Flags(&v.Created)
		v.Queue.layout(c)
		decoded.Value = v
	case resultIncarnation:
		v, _ := r.Value.(mq.IncarnationID)
		c.Uint(&v)
		decoded.Value = v
	case resultNumber:
		v, _ := r.Value.(uint32)
		c.Uint(&v)
		decoded.Value = v
	case resultBool:
		v, _ := r.Value.(bool)
		c.Flags(&v)
		decoded.Value = v
	default:
		c.Require(kind == resultNone)
	}

	if c.IsDecoding() {
		*r = decoded
	}
}
