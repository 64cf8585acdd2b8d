package streamactive

import (
	"time"

	"warren/internal/fields"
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

// The first byte of a peer.CallStreamActive.
const (
	callReport = iota // to a leader: all consumers of the sender; the response has a verdict for each
	callList          // to a leader: return all consumers
	callWake          // from a leader: send a report now for the group whose ID follows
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

func appendConsumer(dst []byte, c *Consumer) []byte {
	dst = fields.AppendString(fields.AppendUint(dst, uint64(c.Stream)), c.Name)
	dst = fields.AppendString(fields.AppendInt(dst, int64(c.Partition)), c.Connection)
	return append(fields.AppendUint(dst, c.rank), c.Subscription, byte(c.phase))
}

func readConsumers(p *fields.Reader) (consumers []*Consumer) {
	for p.More() {
		consumers = append(consumers, &Consumer{
			Stream: mq.QueueID(p.Uint()), Name: p.Text(), Partition: int(p.Int()), Connection: p.Text(),
			rank: p.Uint(), Subscription: p.Byte(), phase: phase(p.Byte()),
		})
	}
	return consumers
}

// verdict is the leader's response for one consumer in a report.
type verdict struct {
	rank    uint64 // 0 means that the consumer is refused, because its group has another partition index
	granted bool
}

func appendVerdict(dst []byte, v verdict) []byte {
	return fields.AppendBool(fields.AppendUint(dst, v.rank), v.granted)
}

func readVerdicts(p *fields.Reader) (verdicts []verdict) {
	for p.More() {
		verdicts = append(verdicts, verdict{p.Uint(), p.Bool()})
	}
	return verdicts
}
