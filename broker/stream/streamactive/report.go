package streamactive

import (
	"time"

	"warren/broker/peer"
	"warren/internal/fields"
	"warren/internal/remote"
	"warren/mq"
)

const (
	// reportInterval is the longest time between two reports of a node that has consumers.
	reportInterval = time.Second
	// reportTimeout is how long a node waits for a response before it sends a new report.
	reportTimeout = 2 * time.Second
	// leaseDuration is how long a grant lasts, measured from when the report was sent. It is longer than an
	// election.
	leaseDuration = 6 * time.Second
	// leaseWithMargin is how long after a report a leader assumes that its grants have ended. The margin
	// covers clocks of different speed, and a delivery in progress.
	leaseWithMargin = leaseDuration + time.Second
)

var (
	// reportCall gives a leader all consumers of the sender, and returns a verdict for each.
	reportCall = remote.New(peer.KindStreamActive.Variant(0), fields.Many(consumerLayout), fields.Many((*verdict).layout))
	// listCall returns all consumers that a leader knows.
	listCall = remote.New(peer.KindStreamActive.Variant(1), fields.Nothing, fields.Many(consumerLayout))
	// wakeCall asks a node to report now to the leader of a group.
	wakeCall = remote.New(peer.KindStreamActive.Variant(2), fields.Uint[mq.GroupID], fields.Nothing)
)

// NoPartition is the partition index of a consumer that names no super stream.
const NoPartition = -1

// phase is the state of a consumer with respect to its turn as the active consumer.
type phase uint8

const (
	phaseWaiting  phase = iota
	phaseActive         // it holds a lease
	phaseStopping       // its turn has ended, but it may still store an offset
)

// Consumer is a member of a consumer group, in which at most one member is active at a time.
type Consumer struct {
	Stream       mq.QueueID
	Name         string
	Partition    int // the index in the super stream, or NoPartition
	Connection   string
	Subscription uint8

	// rank orders the members by the time at which they joined. It is 0 until a leader assigns it. The
	// consumer's node keeps it across leader changes.
	rank  uint64
	phase phase
}

// Active reports whether it is the consumer's turn.
func (c *Consumer) Active() bool { return c.phase == phaseActive }

func consumerLayout(consumer **Consumer, c *fields.Codec) { c.Target(consumer, (*Consumer).layout) }

func (c *Consumer) layout(codec *fields.Codec) {
	codec.Uint(&c.Stream)
	codec.Text(&c.Name)
	codec.Int(&c.Partition)
	codec.Text(&c.Connection)
	codec.Uint(&c.rank)
	codec.Byte(&c.Subscription)
	codec.Byte(&c.phase)
}

// verdict is the leader's response for one consumer in a report.
type verdict struct {
	rank    uint64 // 0 means that the consumer is refused, because its group has another partition index
	granted bool
}

func (v *verdict) layout(c *fields.Codec) {
	c.Uint(&v.rank)
	c.Bool(&v.granted)
}
