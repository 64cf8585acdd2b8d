package ops

import "fmt"

// Kind is a kind of link.
type Kind string

// The kinds of link.
const (
	Shovel             Kind = "shovel"
	ExchangeFederation Kind = "exchange-federation"
	QueueFederation    Kind = "queue-federation"
	Migration          Kind = "migration"
)

// The acknowledgement modes.
const (
	OnConfirm = "on-confirm"
	OnPublish = "on-publish"
	NoAck     = "no-ack"
)

// The names of queues, exchanges and keys.
const (
	In     = "in"     // the source queue of a shovel
	Out    = "out"    // the destination queue of a shovel, or the queue of a federated exchange
	Copy   = "copy"   // a second queue of a shovel's destination exchange
	Shared = "shared" // a federated or migrating queue, on both sides

	Source = "source" // the direct exchange that a shovel reads, or the federated one on both sides
	Target = "target" // the fanout exchange that a shovel publishes to

	FirstKey = "a" // the key that is bound during set-up
)

// The protocols of a shovel's end, besides the default.
const (
	AMQP10 = "amqp10"
	Local  = "local"
)

// The values of Program.Start.
const (
	First = "first"
	Next  = "next"
)

// QueueLength is the value of Program.DeleteAfter that stands for "queue-length".
const QueueLength = -1

// Program is one link with its queues and exchanges. It has its own vhost on both sides.
type Program struct {
	Kind Kind
	// The link runs on the side Host, and moves messages from the side From to the side To.
	Host, From, To int
	// TwoWay adds a federation link in the opposite direction.
	TwoWay bool `json:",omitempty"`
	// Late defers the creation of the link to a step. Otherwise it runs before the first step.
	Late bool `json:",omitempty"`

	AckMode  string
	Prefetch int
	MaxHops  int `json:",omitempty"`
	// DeleteAfter is a number of messages, QueueLength, or 0 for never.
	DeleteAfter int `json:",omitempty"`
	// FromExchange and ToExchange make a shovel's source or destination an exchange instead of a queue.
	FromExchange bool `json:",omitempty"`
	ToExchange   bool `json:",omitempty"`
	// Predeclared keeps a shovel from declaring its destination queue.
	Predeclared bool `json:",omitempty"`
	// FromProtocol and ToProtocol are a shovel's src-protocol and dest-protocol, if it has them.
	FromProtocol string `json:",omitempty"`
	ToProtocol   string `json:",omitempty"`

	// FromStream makes In, or the queue that is bound to the source exchange, a stream. ToStream makes Out a
	// stream.
	FromStream bool `json:",omitempty"`
	ToStream   bool `json:",omitempty"`
	// Start is the shovel's x-stream-offset, if any. Tracked makes the broker store the shovel's offset under
	// its consumer tag.
	Start   string `json:",omitempty"`
	Tracked bool   `json:",omitempty"`
	// LateSource defers the declaration of the stream In to a step.
	LateSource bool `json:",omitempty"`
	// LateDestination makes the destination refuse the shovel's connections until an OpenDestination step.
	LateDestination bool `json:",omitempty"`

	Priorities bool `json:",omitempty"`
	// DeliveryLimit applies to the queue In.
	DeliveryLimit int `json:",omitempty"`
	// FromLength and ToLength are the x-max-length of the source and destination queues, which then use
	// reject-publish. They do not apply to Copy.
	FromLength int `json:",omitempty"`
	ToLength   int `json:",omitempty"`
}

// Place identifies a queue by its side (cluster) and name.
type Place struct {
	Side  int
	Queue string
}

// String returns "queue@side".
func (p Place) String() string { return fmt.Sprintf("%s@%d", p.Queue, p.Side) }

// UsesExchange reports whether clients publish to the exchange Source, and not to a queue.
func (p *Program) UsesExchange() bool { return p.FromExchange || p.Kind == ExchangeFederation }

// UsesAMQP10 reports whether an end of a shovel speaks AMQP 1.0.
func (p *Program) UsesAMQP10() bool { return p.FromProtocol == AMQP10 || p.ToProtocol == AMQP10 }

// ReadsStream reports whether clients publish directly to a stream that the link reads.
func (p *Program) ReadsStream() bool { return p.FromStream && !p.FromExchange }

// IsStream reports whether a queue is a stream.
func (p *Program) IsStream(q Place) bool {
	return p.FromStream && q == p.Origin() || p.ToStream && q == p.Destination()
}

// Origin returns the queue at the link's source. A shovel with FromExchange has none.
func (p *Program) Origin() Place {
	if p.Kind == Shovel {
		return Place{p.From, In}
	}
	return Place{p.From, p.Destination().Queue}
}

// Destination returns the queue at the link's destination.
func (p *Program) Destination() Place {
	if p.Kind == Shovel || p.Kind == ExchangeFederation {
		return Place{p.To, Out}
	}
	return Place{p.To, Shared}
}

// Queues returns all queues that clients declare.
func (p *Program) Queues() []Place {
	queues := []Place{p.Destination()}
	if p.ToExchange {
		queues = append(queues, Place{p.To, Copy})
	}
	if !p.FromExchange {
		queues = append(queues, p.Origin())
	}
	return queues
}

// Hosts returns the sides that run a link.
func (p *Program) Hosts() []int {
	if p.TwoWay {
		return []int{p.To, p.From}
	}
	return []int{p.Host}
}

// Reads reports whether a link can consume from a queue.
func (p *Program) Reads(q Place) bool {
	return !p.UsesExchange() && (q == p.Origin() || p.TwoWay || p.Kind == Migration)
}
