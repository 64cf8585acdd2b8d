// Package ops defines the steps of the queue workload, and generates them.
package ops

import (
	"maps"
	"strconv"
	"strings"
)

// Client has one connection with one channel at a time, and reopens them when a step needs them.
type Client struct {
	// Node is the preferred node, modulo the number of members.
	Node int
	// VHost numbers the vhosts from 0.
	VHost int `json:",omitempty"`
	// Transactional clients use tx.select; the others use publisher confirms.
	Transactional bool `json:",omitempty"`
	// Unconfirmed clients use neither. A basic.get shows that their earlier messages for its queue are stored.
	Unconfirmed bool `json:",omitempty"`
	// Restricted clients log in as the user whose credentials the steps change.
	Restricted bool `json:",omitempty"`
	// HearsBlocks makes an AMQP 0-9-1 client ask for connection.blocked.
	HearsBlocks bool `json:",omitempty"`
	// STOMP is the client's STOMP version, 1.1 or 1.2. It is empty for AMQP.
	STOMP string `json:",omitempty"`
	// AMQP10 is Relay or Targets for a client of AMQP 1.0.
	AMQP10 string `json:",omitempty"`
	// Annotates makes a client of AMQP 1.0 return and reject messages with the outcome modified and an annotation.
	Annotates bool `json:",omitempty"`
}

// Op is the kind of a step. Names with a dot are AMQP methods or other actions of a client. The
// others are operators' commands, under their names in `warren ctl`.
type Op string

// Actions of clients.
const (
	DeclareQueue    Op = "queue.declare"
	DeleteQueue     Op = "queue.delete"
	InspectQueue    Op = "queue.inspect" // a passive declare
	Purge           Op = "queue.purge"
	DeclareExchange Op = "exchange.declare"
	DeleteExchange  Op = "exchange.delete"
	Bind            Op = "queue.bind" // exchange.bind if ToExchange is set
	Unbind          Op = "queue.unbind"
	Publish         Op = "basic.publish"
	Consume         Op = "basic.consume"
	Cancel          Op = "basic.cancel" // cancels the client's oldest consumer
	Get             Op = "basic.get"
	Qos             Op = "basic.qos"
	Recover         Op = "basic.recover"
	Commit          Op = "tx.commit"
	Rollback        Op = "tx.rollback"
	CloseChannel    Op = "channel.close"
	CloseConnection Op = "connection.close"
	Settle          Op = "client.settle" // settles Count unsettled deliveries; 0 means all
	Crash           Op = "client.crash"  // closes the socket without a handshake
	StopReading     Op = "client.stop-reading"
)

// Steps that belong to no client.
const (
	Login     Op = "connection.open" // makes Count login attempts as the restricted user
	HTTPLogin Op = "http.login"
	Tail      Op = "http.tail" // polls a live tail Count times; of Queue, or of Exchange with the pattern Key
	List      Op = "http.list" // lists the connections and channels that the step itself opens
)

// Commands of operators.
const (
	SetPolicy           Op = "set_policy"
	ClearPolicy         Op = "clear_policy"
	SetOperatorPolicy   Op = "set_operator_policy"
	ClearOperatorPolicy Op = "clear_operator_policy"
	AddVHost            Op = "add_vhost"
	DeleteVHost         Op = "delete_vhost"
	SetVHostLimits      Op = "set_vhost_limits"
	ClearVHostLimits    Op = "clear_vhost_limits"
	TraceOn             Op = "trace_on"
	TraceOff            Op = "trace_off"

	AddUser               Op = "add_user"
	DeleteUser            Op = "delete_user"
	ChangePassword        Op = "change_password"
	ClearPassword         Op = "clear_password"
	SetUserTags           Op = "set_user_tags"
	SetPermissions        Op = "set_permissions"
	ClearPermissions      Op = "clear_permissions"
	SetTopicPermissions   Op = "set_topic_permissions"
	ClearTopicPermissions Op = "clear_topic_permissions"

	CloseAllConnections  Op = "close_all_connections"
	CloseUserConnections Op = "close_all_user_connections"
	ForceDeleteQueue     Op = "delete_queue"
	ForcePurge           Op = "purge_queue"
	DropWaiting          Op = "drop_waiting_messages"
	PauseQueue           Op = "pause_queue"
	ResumeQueue          Op = "resume_queue"
	ChangeQueue          Op = "change_queue"  // sets Args, removes Unset, and may make the queue Durable
	FinishChange         Op = "finish_change" // change_queue --finish
	MoveQueue            Op = "move_queue"
	MoveMessages         Op = "move_messages"
	CancelMove           Op = "cancel_move"
	CancelDelayed        Op = "cancel_delayed_message"
	SendDelayed          Op = "send_delayed_message"
	Import               Op = "import_definitions" // imports Count queues that are bound to a fanout Exchange
	Backup               Op = "backup"
	Restore              Op = "restore" // restores Queue, or the whole vhost, from the latest backup
)

// IsCommand reports whether the step is an operator's command.
func (o Op) IsCommand() bool { return !strings.Contains(string(o), ".") }

// Settlement is a client's response to a delivery.
type Settlement string

// The settlements.
const (
	Hold    Settlement = "hold" // no response yet
	Ack     Settlement = "ack"
	Reject  Settlement = "reject"  // basic.reject without requeue
	Requeue Settlement = "requeue" // basic.nack with requeue, which does not count as a failed delivery
	Fail    Settlement = "fail"    // basic.reject with requeue, which counts towards a delivery limit
)

// Step is one action. Each Op uses a few of the fields.
type Step struct {
	Op Op
	// PauseMs is the delay before the step begins.
	PauseMs int `json:",omitempty"`
	// Async starts the next step without waiting for this one. The steps of one client keep their order.
	Async bool `json:",omitempty"`
	// UnlessCommitting skips the step if its client has been waiting for a commit.
	UnlessCommitting bool `json:",omitempty"`
	// AfterChange delays the step until the program's latest ChangeQueue or FinishChange has returned.
	AfterChange bool `json:",omitempty"`
	// Client performs the step. Commands and logins go to its preferred node.
	Client int `json:",omitempty"`

	Queue    string `json:",omitempty"`
	Exchange string `json:",omitempty"`
	// Key is a routing or binding key.
	Key string `json:",omitempty"`
	// Args are those of a queue, an exchange, a binding or a consumer, or the definition of a policy.
	Args Table `json:",omitempty"`
	// Unset and Durable belong to ChangeQueue.
	Unset   []string `json:",omitempty"`
	Durable bool     `json:",omitempty"`
	// Count is a number of messages or attempts, a prefetch count, a limit, or milliseconds for StopReading.
	Count int `json:",omitempty"`
	// MaxBytes makes SetVHostLimits set a quota, in place of a limit of Count queues.
	MaxBytes int `json:",omitempty"`

	// Type is the exchange type.
	Type                             string `json:",omitempty"`
	Transient, Exclusive, AutoDelete bool   `json:",omitempty"`
	IfUnused, IfEmpty, NoAck, Global bool   `json:",omitempty"`
	// ServerNamed lets the broker name an exclusive queue. Queue is then an alias, which is declared only once.
	ServerNamed bool `json:",omitempty"`
	// Cumulative gives a STOMP subscription ack:client instead of ack:client-individual.
	Cumulative bool `json:",omitempty"`
	// Second gives an AMQP 1.0 consumer the receiver settle mode second.
	Second bool `json:",omitempty"`
	// Stop leaves a consumer without credit after a Drain, until all steps have ended.
	Stop bool `json:",omitempty"`
	// ToQueue and ToExchange are the destination of a binding or a move.
	ToQueue, ToExchange string `json:",omitempty"`
	// A move has one of ToQueue, ToExchange, ToOrigin and Discard. Rate is in messages a second.
	ToOrigin, Discard, Copy bool `json:",omitempty"`
	Rate                    int  `json:",omitempty"`
	// Group restricts ToOrigin to the largest group of the dead-letter inbox, as it is counted when the step begins.
	Group bool `json:",omitempty"`
	// AsUser makes the restricted user start a move over the HTTP API, instead of the administrator's
	// command.
	AsUser bool `json:",omitempty"`

	// Name, Pattern and Priority are those of a policy. Pattern is also that of a permission.
	Name, Pattern string `json:",omitempty"`
	Priority      int    `json:",omitempty"`
	Password, Tag string `json:",omitempty"`

	Message Message `json:",omitzero"`
	// Settlements are applied to deliveries in turn.
	Settlements []Settlement `json:",omitempty"`
}

// Timing implements schedule.Step.
func (s *Step) Timing() (pauseMs *int, async *bool) { return &s.PauseMs, &s.Async }

// Message holds the properties of published messages.
type Message struct {
	Bytes int `json:",omitempty"`
	// TTLMs, Priority and DelayMs are absent if 0.
	TTLMs, Priority int   `json:",omitempty"`
	DelayMs         int64 `json:",omitempty"`
	// CC and BCC are further routing keys.
	CC, BCC string `json:",omitempty"`
	// Colour is a header for headers exchanges.
	Colour string `json:",omitempty"`
	// Groups has a letter for each message of a step in turn: the value of its GroupHeader, or NoGroup. In a
	// history, it is the message's own value, or empty.
	Groups string `json:",omitempty"`
	// OddGroups sends a digit in Groups as a number, and NoGroup as an empty value. Neither changes the key.
	OddGroups bool `json:",omitempty"`
	// DedupKey is the deduplication header. A value of UniqueKey gives each message its own.
	DedupKey                        string `json:",omitempty"`
	Mandatory, Transient, NoHistory bool   `json:",omitempty"`
	// NoReceipt makes a STOMP client send its messages without requesting receipts, and then disconnect. The
	// receipt for the DISCONNECT confirms the messages.
	NoReceipt bool `json:",omitempty"`
}

// Headers returns the headers of the message. CC and BCC have one key each.
func (m Message) Headers() Table {
	all := Table{"CC": m.CC, "BCC": m.BCC, "colour": m.Colour, GroupHeader: m.Groups, "x-deduplication-header": m.DedupKey, "x-delay": m.DelayMs, "x-recent-history-no-store": m.NoHistory}
	maps.DeleteFunc(all, func(_ string, value any) bool { return value == "" || value == int64(0) || value == false })
	if m.OddGroups {
		all[GroupHeader] = m.Groups
		number, err := strconv.ParseInt(m.Groups, 10, 64)
		if err == nil {
			all[GroupHeader] = number
		}
	}
	return all
}

// ReplyQueue is the Queue of a consumer of direct replies. A publish with this Key goes to the latest such consumer.
const ReplyQueue = "amq.rabbitmq.reply-to"

// UniqueKey is the DedupKey of messages that are not duplicates of each other.
const UniqueKey = "unique"

// Table holds arguments: strings, booleans and whole numbers.
type Table map[string]any

// Int returns an integer value. It also accepts the float64 that JSON decoding produces.
func (t Table) Int(key string) (int, bool) {
	switch n := t[key].(type) {
	case int:
		return n, true
	case float64:
		return int(n), true
	}
	return 0, false
}

// Text returns a string value.
func (t Table) Text(key string) (string, bool) {
	s, ok := t[key].(string)
	return s, ok
}
