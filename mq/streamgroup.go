package mq

import "context"

// StreamGroupSpec describes a single active consumer of a stream. The consumers of one stream that
// have the same name form a group, in which one at a time is active.
type StreamGroupSpec struct {
	Stream, Name string
	// SuperStream names the super stream of which Stream is a partition. It may be empty.
	SuperStream string
	// Connection and Subscription identify the consumer to operators.
	Connection   string
	Subscription uint8
}

// StreamMember is a consumer's membership in a group. One goroutine at a time may use it.
type StreamMember interface {
	// AwaitTurn waits until the consumer is the active one. It may receive messages until turn ends,
	// which it also does with ctx. Release or Leave must follow.
	AwaitTurn(ctx context.Context) (turn context.Context, err error)
	// Release reports that the consumer has stopped. The next turn in the group begins when the
	// offsets that this node has stored so far are committed. Release does not block.
	Release()
	// Leave is Release, and ends the membership.
	Leave()
}
