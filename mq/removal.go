package mq

// Removal is the reason why a message left its queue. The list is exhaustive: every message that a queue has
// accepted is either still in it or counted under exactly one reason. The values are stored in logs and
// snapshots.
type Removal uint8

const (
	Acknowledged  Removal = iota // a consumer acknowledged it
	AutoAcked                    // it was delivered to a consumer that does not acknowledge
	Discarded                    // a consumer rejected it, and the queue has no dead-letter exchange
	Expired                      // its TTL expired, and the queue has no dead-letter exchange
	OverLength                   // a length limit dropped it, and the queue has no dead-letter exchange
	OverDelivered                // it exceeded the delivery limit, and the queue has no dead-letter exchange
	Duplicate                    // deduplication filtered it on arrival
	Purged                       // a purge removed it, or an operator deleted it
	QueueDeleted                 // its queue was deleted
	Moved                        // an operator moved it, or it was scheduled and was passed on, replaced or cancelled
	DeadLettered                 // the queues bound to the dead-letter exchange accepted it
	Undelivered                  // it was handed over to other queues, but was routed to none
	// DestinationFull means that it was an at-most-once dead letter, and one of its destinations stayed full.
	DestinationFull

	removalReasonCount
)

var removalNames = [removalReasonCount]string{
	"acknowledged", "delivered_without_ack", "rejected", "expired", "max_length", "delivery_limit",
	"duplicate", "purged", "queue_deleted", "moved", "dead_lettered", "dead_letter_unroutable",
	"dead_letter_destination_full",
}

// String returns the name of the reason in metrics, the HTTP API and the log.
func (r Removal) String() string { return removalNames[r] }

// Valid reports whether r is one of the reasons.
func (r Removal) Valid() bool { return r < removalReasonCount }

// Removals counts removed messages, indexed by Removal.
type Removals [removalReasonCount]uint64

// Add adds the counts of another queue or node.
func (n *Removals) Add(o *Removals) {
	for r := range n {
		n[r] += o[r]
	}
}

// Total returns the sum over all reasons.
func (n *Removals) Total() (sum uint64) {
	for _, count := range n {
		sum += count
	}
	return sum
}
