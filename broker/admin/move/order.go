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
)

// Order is what an operator wants.
type Order struct {
	Queue  *meta.Queue // where the messages are
	Seqs   []mq.Seq    // of the messages; nil for all that are there when it begins
	Search string      // only those that have this text; "" for all
	// DeadLetters, if not nil, selects a group of dead letters instead, of which Expected were counted. This
	// node applies the selection, and the leader gets positions, so an older leader cannot move other messages.
	DeadLetters *browse.DeadLetters
	Expected    uint64

	Origin bool // to the queue where each has died
	To     browse.Destination
	Copy   bool
	Delete bool
	Rate   int // messages a second at most; 0 for as many as can be

	// Permit has the operator's rights. An order without one is the node's own, and is not checked.
	Permit *permit.Permit
	// By is the operator. Refused, if not nil, is called with the error that ends the order for lack of a right.
	By      string
	Refused func(*mq.Error)
}

// needsContent reports whether a message has to be read to know where it goes, or whether it may.
func (o *Order) needsContent() bool { return o.Origin || o.DeadLetters != nil || o.checksMessages() }

// State is how far an order is.
type State string

// The states.
const (
	Running   State = "running"
	Done      State = "done"
	Cancelled State = "cancelled"
	Failed    State = "failed"
)

// Progress is how far an order is, and what became of it.
type Progress struct {
	Number uint64 // among those of this node's run
	Order  *Order
	State  State
	// Total is how many messages there are to move, as far as is known. Of these some have
	// moved, some stay where they were, and some were taken by others first.
	Total, Moved, Stayed, Taken uint64
	Reason                      string // why the first one stayed, or the order failed
	Waits                       string // what it waits for, while it does
	Began, Ended                time.Time
}

// Queues is what orders need of the queues' leaders.
type Queues interface {
	// Browse shows messages. It asks for as long as ctx lasts.
	Browse(ctx context.Context, q *meta.Queue, query browse.Question) (browse.Page, error)
	// Relocate moves, copies or deletes some messages, and says what became of each.
	Relocate(ctx context.Context, q *meta.Queue, remove, copied bool, to browse.Destination, seqs []mq.Seq) (Outcome, error)
	// Stat counts the messages of a queue.
	Stat(ctx context.Context, q *meta.Queue) (peer.QueueStat, error)
	// AnyAlarm is why publishers have to wait, "" if they need not.
	AnyAlarm() string
	View() *meta.View
}

// Outcome is what became of some messages.
type Outcome struct {
	Moved, Taken uint64
	// Stayed are those that are where they were: a consumer has them, a queue where they
	// should go is full, or there is none.
	Held, Full, Nowhere uint64
	Waiting             uint64 // on their way until there is room
}

// batch is some messages that go to the same place.
type batch struct {
	to       browse.Destination
	messages []*browse.Message
}

// groupByDestination finds out where messages go, and which have no destination.
func (o *Order) groupByDestination(v *meta.View, all []browse.Message, onSkip func(count uint64, why string)) (batches []batch) {
	for i := range all {
		m := &all[i]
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
		at := slices.IndexFunc(batches, func(p batch) bool { return p.to == to })
		if at < 0 {
			at, batches = len(batches), append(batches, batch{to: to})
		}
		batches[at].messages = append(batches[at].messages, m)
	}
	return batches
}
