package move

import (
	"context"
	"slices"
	"time"

	"warren/broker/browse"
	"warren/broker/peer"
	"warren/broker/route"
	"warren/fsm/meta"
	"warren/mq"
)

// Order is what an operator wants.
type Order struct {
	Queue  *meta.Queue // where the messages are
	Seqs   []mq.Seq    // of the messages; nil for all that are there when it begins
	Search string      // only those that have this text; "" for all

	Origin bool // to the queue where each has died
	To     browse.Destination
	Copy   bool
	Delete bool
	Rate   int // messages a second at most; 0 for as many as can be

	// MayPublish refuses a routing key that the operator may not publish with, if
	// messages keep theirs; nil if all are allowed.
	MayPublish func(key string) error
}

// byContent reports whether a message has to be looked at to know where it goes.
func (o *Order) byContent() bool { return o.Origin || o.MayPublish != nil && o.To.OwnKey }

// mayRoute is MayPublish for all keys of a message that keeps its own.
func (o *Order) mayRoute(c mq.Content) error {
	more, err := route.ReadSenderKeys(c.Properties())
	if err != nil {
		return err
	}
	for _, key := range append(more.Keys, c.RoutingKey()) {
		if err := o.MayPublish(string(key)); err != nil {
			return err
		}
	}
	return nil
}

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
	Browse(ctx context.Context, q *meta.Queue, ask browse.Question) (browse.Page, error)
	// Relocate moves, copies or deletes some messages, and says what became of each.
	Relocate(ctx context.Context, q *meta.Queue, remove, copied bool, to browse.Destination, seqs []mq.Seq) (Outcome, error)
	// Stat counts the messages of a queue.
	Stat(ctx context.Context, q *meta.Queue) (peer.QueueStat, error)
	// Short is why publishers have to wait, "" if they need not.
	Short() string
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

// pick is some messages that go to the same place.
type pick struct {
	to   browse.Destination
	seqs []mq.Seq
}

// sort finds out where messages go, and what may not go anywhere.
func (o *Order) sort(v *meta.View, all []browse.Message, note func(stays uint64, why string)) (picks []pick) {
	for i := range all {
		m := &all[i]
		to := o.To
		if o.Origin {
			to.Queue, to.Returns = browse.Origin(m.Content, o.Queue.Name), true
			switch {
			case to.Queue == "":
				note(1, "a message has no x-death header that names another queue")
				continue
			case v.Queue(o.Queue.VHost, to.Queue) == nil:
				note(1, "queue '"+to.Queue+"', where a message died, is not there any more")
				continue
			}
		} else if o.byContent() {
			if err := o.mayRoute(m.Content); err != nil {
				note(1, err.Error())
				continue
			}
		}
		at := slices.IndexFunc(picks, func(p pick) bool { return p.to == to })
		if at < 0 {
			at, picks = len(picks), append(picks, pick{to: to})
		}
		picks[at].seqs = append(picks[at].seqs, m.Seq)
	}
	return picks
}
