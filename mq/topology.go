package mq

import "context"

// Op is a topology change or query. AMQP methods, HTTP requests and imported definitions all use it. Names
// are as the client sent them, and the vhost is that of the session.
type Op interface{ op() }

// The operations of AMQP 0-9-1 §1.6 (exchange) and §1.7 (queue), with RabbitMQ's exchange-to-exchange
// bindings. A passive declare is a query and changes nothing.
type (
	ExchangeDeclare struct {
		Name, Type                             string
		Passive, Durable, AutoDelete, Internal bool
		Args                                   Table
	}
	ExchangeDelete struct {
		Name     string
		IfUnused bool
	}
	ExchangeBind struct {
		Destination, Source, RoutingKey string
		Args                            Table
	}
	ExchangeUnbind struct {
		Destination, Source, RoutingKey string
		Args                            Table
	}
	QueueDeclare struct {
		Name                                    string // if empty, the broker generates a name
		Passive, Durable, Exclusive, AutoDelete bool
		Args                                    Table
		// Restored marks a queue that is being restored from a backup. Such a queue may have a name that is
		// reserved for the broker, and keeps the marker of its restore. Clients cannot set this field.
		Restored bool
		// Paused makes a new queue begin paused, for an import of definitions. Clients cannot set this field.
		Paused bool
		// Former gives a new queue former declarations, for an import of definitions. Clients cannot set this field.
		Former []FormerDeclaration
		// KeepsInvalidArgs accepts invalid values of the arguments that an older build has stored without checking
		// them. They have no effect. Clients cannot set this field.
		KeepsInvalidArgs bool
		// Dynamic gives a generated name the prefix of the dynamic nodes of AMQP 1.0.
		Dynamic bool
		// IsNameRandom says that this node has just generated Name.
		IsNameRandom bool
	}
	QueueDelete struct {
		Name              string
		IfUnused, IfEmpty bool
		IfStream          bool // any other kind of queue is NotFound
	}
	QueuePurge struct{ Name string }
	// QueuePause stops or, if Paused is false, resumes the deliveries of a queue. AMQP has no such method.
	QueuePause struct {
		Name   string
		Paused bool
	}
	QueueBind struct {
		Queue, Exchange, RoutingKey string
		Args                        Table
	}
	QueueUnbind struct {
		Queue, Exchange, RoutingKey string
		Args                        Table
	}
)

func (ExchangeDeclare) op() {}
func (ExchangeDelete) op()  {}
func (ExchangeBind) op()    {}
func (ExchangeUnbind) op()  {}
func (QueueDeclare) op()    {}
func (QueueDelete) op()     {}
func (QueuePurge) op()      {}
func (QueuePause) op()      {}
func (QueueBind) op()       {}
func (QueueUnbind) op()     {}

// Reply is the result of an Op. Only the fields of the corresponding AMQP reply are set.
type Reply struct {
	Queue     string
	Messages  uint32 // ready messages; for delete and purge, the number removed
	Consumers uint32
	Created   bool // the declaration has created the queue
}

// QueueDetails describes a queue.
type QueueDetails struct {
	Name, VHost                    string
	Type                           string // classic, quorum or stream
	Durable, Exclusive, AutoDelete bool
	Args                           Table
	Leader                         string   // the name of a node; empty if it is unknown
	Replicas                       []string // the names of nodes
	Messages                       uint64   // ready messages
	Consumers                      uint32
}

// Binding connects an exchange to a queue or to another exchange.
type Binding struct {
	Source, Destination string
	ToExchange          bool
	Key                 string
	Args                Table
}

// Credentials hold a client's login data.
type Credentials struct {
	Mechanism string // PLAIN, AMQPLAIN or EXTERNAL
	User      string
	Password  string
	// Loopback reports that the client is on this machine, which is required for guest.
	Loopback bool
	Address  string // the client's address without a port; empty if unknown
	// ClientID and VHost are set if the protocol names them before the login, as MQTT does.
	ClientID, VHost string
}

type randomNameKey struct{}

// WithRandomName marks the declaration of a queue whose name no client knows yet.
func WithRandomName(ctx context.Context) context.Context {
	return context.WithValue(ctx, randomNameKey{}, true)
}

// HasRandomName reports whether ctx is a result of WithRandomName.
func HasRandomName(ctx context.Context) bool { return ctx.Value(randomNameKey{}) != nil }
