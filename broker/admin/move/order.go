package move

import (
	"context"
	"slices"
	"time"

	"warren/broker/browse"
	"warren/broker/peer"
	"warren/broker/topology/permit"
	"warren/fsm/meta"
	"warren/mq"
	"warren/mq/format"
)

// Order is an operator's request to move, copy or delete messages.
type Order struct {
	Queue  *meta.Queue // the source
	Seqs   []mq.Seq    // the messages; nil for all that are present at the start
	Search string      // only messages that contain this text; "" for all
	Header format.HeaderMatch
	// DeadLetters, if not nil, selects a group of dead letters instead. Expected is the number of messages
	// that were counted in that group. This node applies the selection and sends only positions to the
	// leader.
	DeadLetters *browse.DeadLetters
	Expected    uint64

	Origin bool // return each message to the queue that dead-lettered it
	To     browse.Destination
	Copy   bool
	Delete bool
	// Disposal says what becomes of deleted messages. Begin sets its Entry.
	Disposal mq.Disposal
	Force    bool // move although a length limit or a TTL of the destination then drops messages
	DryRun   bool // count the messages that would be moved, and change nothing
	Rate     int  // maximum messages per second; 0 is unlimited

	// Permit holds the operator's rights. An order without one is internal, and is not checked.
	Permit *permit.Permit
	// By is the operator's name. Refused, if not nil, is called with the permission error that ends the
	// order.
	By      string
	Refused func(*mq.Error)

	needsSizes bool // its destination has a limit in bytes
}

// needsContent reports whether messages must be read to select, measure, route or authorize them.
func (o *Order) needsContent() bool {
	toExchange := !o.Delete && o.To.Queue == ""
	return o.Origin || toExchange || o.needsSizes || o.DeadLetters != nil || o.checksMessages()
}

// enqueues reports whether the order adds messages to queues.
func (o *Order) enqueues() bool { return !o.Delete && !o.DryRun }

// isSelective reports whether the order selects messages by their content.
func (o *Order) isSelective() bool { return o.Search != "" || o.Header.IsSet() }

// State is the status of an order.
type State string

const (
	Running   State = "running"
	Done      State = "done"
	Cancelled State = "cancelled"
	Failed    State = "failed"
)

// Progress is the status and result of an order.
type Progress struct {
	Number uint64 // unique within this node's process
	Order  *Order
	State  State
	// Total is the known number of messages to process. Of these, Moved have been moved, copied or deleted,
	// Stayed remain in the source queue, and Taken had already left it.
	Total, Moved, Stayed, Taken uint64
	Reason                      string // why the first message stayed, or the order failed
	Waits                       string // the reason of the alarm that currently blocks the order, or ""
	Began, Ended                time.Time
}

// Queues sends requests to queue leaders.
type Queues interface {
	// Browse returns messages. It retries until ctx is done.
	Browse(ctx context.Context, q *meta.Queue, query browse.Query) (browse.Page, error)
	// Relocate moves, copies or deletes messages, and returns their outcomes.
	Relocate(ctx context.Context, q *meta.Queue, remove, copied bool, to browse.Destination, seqs []mq.Seq) (Outcome, error)
	// Stat counts the messages of a queue.
	Stat(ctx context.Context, q *meta.Queue) (peer.QueueStat, error)
	// FindMoveProblem says which limit or TTL would drop messages if these were moved, or returns "".
	FindMoveProblem(ctx context.Context, o *Order, to browse.Destination, messages []*browse.Message) (string, error)
	// HasDestination reports whether a move would route a message to any queue.
	HasDestination(o *Order, to browse.Destination, message *browse.Message) bool
	// AnyAlarm returns the reason of an active resource alarm, or "".
	AnyAlarm() string
	// IsAtQuota reports whether a vhost has reached its limit max-bytes.
	IsAtQuota(vhost string) bool
	// FindCriticalDisk returns a node on whose disk a group would soon raise the alarm, or "".
	FindCriticalDisk(mq.GroupID) mq.NodeID
	View() *meta.View
}

// Outcome counts the results of one step.
type Outcome struct {
	Moved, Taken uint64 // messages that were processed, and those that had already left the queue
	// Held, Full and Nowhere count the messages that stay in the source queue because, respectively, a
	// consumer holds them, a destination is full, or there is no destination.
	Held, Full, Nowhere uint64
	Waiting             uint64 // in transfer until a full destination accepts them
}

// batch is a set of messages with the same destination.
type batch struct {
	to       browse.Destination
	messages []*browse.Message
}

// groupByDestination splits messages into batches, and reports those without a destination to onSkip.
func (o *Order) groupByDestination(v *meta.View, messages []browse.Message, onSkip func(count uint64, why string)) (batches []batch) {
	for i := range messages {
		m := &messages[i]
		to := o.To
		if o.Origin {
			to.Queue, to.Returns = browse.Origin(m.Content, o.Queue.Name), true
			switch {
			case to.Queue == "":
				onSkip(1, "a message is not a dead letter from another queue, so it has no origin to return to")
				continue
			case v.Queue(o.Queue.VHost, to.Queue) == nil:
				onSkip(1, "queue '"+to.Queue+"', from which a message was dead-lettered, no longer exists")
				continue
			}
		}
		index := slices.IndexFunc(batches, func(p batch) bool { return p.to == to })
		if index < 0 {
			index, batches = len(batches), append(batches, batch{to: to})
		}
		batches[index].messages = append(batches[index].messages, m)
	}
	return batches
}
