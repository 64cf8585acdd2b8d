package pump

import (
	"context"
	"slices"

	"warren/bridge"
	"warren/mq"
)

// AckMode selects when a message is acknowledged at the source.
//
// The pump uses a prefetch limit and publisher confirms in every mode, which bounds its memory and the number
// of messages that a failure can lose.
type AckMode uint8

// The acknowledgement modes. Only OnConfirm never loses a message.
const (
	OnConfirm AckMode = iota // after the destination has confirmed it
	OnPublish                // after it has been published
	NoAck                    // before it is published
)

var ackModeNames = []string{"on-confirm", "on-publish", "no-ack"}

// ParseAckMode returns the mode that RabbitMQ calls name.
func ParseAckMode(name string) (AckMode, bool) {
	i := slices.Index(ackModeNames, name)
	return AckMode(max(i, 0)), i >= 0
}

func (m AckMode) String() string { return ackModeNames[m] }

// prefetchMax is the highest prefetch. It also applies if the configured prefetch is unlimited.
const prefetchMax = 16384

// prefetchLimit returns the highest prefetch for links that share the given memory. Brokers keep state for each
// unacknowledged message and each deduplication key, so a small node allows little more than the default.
func prefetchLimit(memory int64) uint16 {
	const floor, bytesPerMessage = 1000, 8 << 10
	return uint16(min(max(memory/bytesPerMessage, floor), prefetchMax))
}

// Config describes what a pump forwards. A source that speaks AMQP 1.0 has no Queue, and supports neither the settings
// that concern one nor DedupKey.
type Config struct {
	ID       bridge.ID // names the destination's deduplication window
	Queue    string    // the queue to consume at the source
	Tag      string    // the consumer tag; may be empty
	Args     mq.Table  // the consumer's arguments
	Prefetch uint16    // 0 means the maximum
	AckMode  AckMode
	// Poll makes the pump use basic.get instead of a consumer. It is for an auto-delete Queue, which would be
	// deleted when the consumer ends.
	Poll bool
	// BeforeConsume, if set, is called before each start of the consumer. An error ends the run.
	BeforeConsume func(context.Context) error
	// Buffer marks Queue as a buffer, which DeleteEmpty may later delete.
	Buffer bool
	// OriginalCluster, if set, replaces this cluster's ID in the name under which a source stream stores the
	// link's offset.
	OriginalCluster string
	// Resumed is set if StoreStart has been called for Queue. If the stream then has no offset for the link,
	// it must have been recreated since, and the pump reads it from its start.
	Resumed bool

	// Transform, if set, may edit a message. It is called once per delivery, in order.
	// If it returns false, the message is acknowledged without being published.
	Transform func(*Message) (forward bool)
	// ToQueue, if set, is the only queue that receives the messages, through the default exchange.
	ToQueue string
	// Check, if set, is called with each message as it would be published. An error leaves that message and
	// all later ones at the source, and ends the run.
	Check func(mq.Content) error
	// Active, if set, makes the pump start paused, and consume only while the latest value is true.
	// A paused pump still forwards the messages that it has received.
	Active <-chan bool

	// Limit, if positive, is the number of messages after which the pump finishes.
	Limit int64
	// Checkpoint, if set, stores what remains of Limit. It is never called concurrently. The pump
	// forwards at most three times Prefetch beyond the last stored count.
	Checkpoint func(ctx context.Context, remaining int64) error
	// UntilEmpty makes the pump finish when the source queue stays empty.
	UntilEmpty bool

	// DedupKey is "message-id" or the name of a header. Its value identifies a message if the
	// source provides no identities.
	DedupKey string
	// AtLeastOnce turns deduplication off.
	AtLeastOnce bool
}

// Message is a message between the source and the destination. It is published to the exchange
// and routing key of its Content. A message for the default exchange or for Queue is mandatory.
type Message struct {
	Content     mq.Content // lacks the body if that is on disk
	Redelivered bool
	Queue       string // see client.Publishing
	// Hold may be set by a Transform that returns false. The message then stays at the source instead of
	// being acknowledged, and the caller must end the run.
	Hold bool
}
