// Package model is a reference model of an AMQP broker, and checks a history against it. It follows
// docs/develop/guarantees.md and imports no engine code.
//
// Clients run concurrently, and a request may have an unknown outcome, so the model does not compute a single
// state. For each time span it computes all possible states of the topology (register.go) and of each message
// (stay.go). A violation is an observation that no possible state explains.
package model

import (
	"fmt"
	"time"

	"warren/test/sim/queue/history"
)

// Broker holds the properties in which brokers may differ.
type Broker struct {
	// Latency bounds the time that a frame needs to take effect while there is no fault.
	Latency time.Duration
	// An at-most-once dead letter waits for a full queue for DeadLetterWait. WaitingDeadLettersMax of each
	// queue wait longer.
	DeadLetterWait        time.Duration
	WaitingDeadLettersMax int
	// UncountedDeadLetters is how many waiting at-least-once dead letters do not count towards the length of
	// their source queue.
	UncountedDeadLetters int
	// If PartBytes is set, a larger dead letter is sent in parts of that size, and each may take PartTime.
	PartBytes int
	PartTime  time.Duration
	// LookAhead is how many keyed messages a queue with x-group-header examines at least.
	LookAhead int
	// ReordersRequests is set if a basic.get, a purge, a basic.cancel or a close may overtake the unconfirmed
	// publishes and the settlements of its channel.
	ReordersRequests bool
	// ReordersReturns is set if a quorum queue requeues messages in the order in which they were returned.
	ReordersReturns bool
	// BlocksDeadLetters is set if a queue never accepts a dead letter above its byte limit, and a full queue may
	// delay the dead letters for others.
	BlocksDeadLetters bool
	// HeaderBytes bounds the bytes that a length limit counts for a message besides its body.
	HeaderBytes int
	// FailsAtDeletions is set if a request that races with the deletion of a queue or an exchange may close
	// the connection.
	FailsAtDeletions bool
	// CachesPermissions is set if a channel caches the permissions that it has used.
	CachesPermissions bool
}

// Property is a guarantee that the model checks.
type Property string

// The properties. The simulated cluster checks crashes and leaks itself.
const (
	// Conservation: a confirmed message reaches a permitted destination, or is removed for a reason that
	// applied at the time.
	Conservation Property = "conservation"
	// Origin: a delivered message was published, is intact, and took a permitted route.
	Origin Property = "origin"
	// Uniqueness: there are no duplicates beyond those of at-least-once delivery, and a message with
	// redelivered=false has not been delivered before. One with redelivered=true may have been.
	Uniqueness Property = "uniqueness"
	// Order: a ready message is not overtaken by a later one, a basic.get or a purge.
	Order Property = "order"
	// Obligation: a queue does what its arguments require, and reports its depth and its removals correctly.
	Obligation Property = "obligation"
	// Atomicity: at most one atomic transaction settles a message, and its settlements and messages take effect
	// together.
	Atomicity Property = "atomicity"
	// Progress: a healthy cluster responds, and keeps its connections, queues and consumers.
	Progress Property = "progress"
	// Backup: a backup has every message that was in durable queues during the whole backup, once. A restore
	// adds those that have left their queues, and no others.
	Backup Property = "backup"
	// Access: no revoked credential or permission is accepted.
	Access Property = "access"
)

// Violation is an observation that breaks a property.
type Violation struct {
	Property Property
	Text     string
}

// Aliases for the time types of a history.
type (
	timestamp = history.Time
	span      = history.Span
)

const never = history.Never

func allTime() span { return span{From: -never, To: never} }

func since(t timestamp) span { return span{From: t, To: never} }

// model holds a history and the indexes derived from it.
type model struct {
	*history.History
	broker Broker
	faults *faultSpans
	topology
	settings        map[string][]setting // by queue
	consumers       map[string][]*history.Consumer
	deliveries      map[location][]*delivery // in arrival order
	stays           map[location][]*stay     // all possible stays, regardless of observations
	staysByQueue    map[string][]*stay
	copies          map[location]int // how many copies of a message can reach a location
	skippedMessages map[int]bool     // by message ID
	truncated       bool             // a message exceeded staysMax, or a queue exceeded comparedStaysMax
	// mayHoldDeadLetters marks the queues whose dead letters may wait for a full or missing destination.
	mayHoldDeadLetters map[string]bool
	transactions       []*atomicTransaction
	transactionOf      map[*history.Message]*atomicTransaction
	voidedSettlements  map[*history.Delivery]bool // they came after a timeout, or their atomic transaction had no effect
	violations         []Violation
}

// Check returns the violations in a history. All queues except h.Undrained must have been drained.
func Check(h *history.History, b Broker) []Violation {
	m := &model{History: h, broker: b, faults: classifyFaults(h, b.Latency)}
	m.indexConsumers()
	m.buildTopology()
	m.indexDeliveries()
	m.indexTransactions()
	m.voidLateSettlements()
	m.findStays()
	for _, message := range h.Messages {
		if !m.skippedMessages[message.ID] {
			m.checkMessage(message)
		}
	}
	m.checkUniqueness()
	m.checkNeedlessFlags()
	m.checkTransactions()
	m.checkOrder()
	m.checkObligations()
	m.checkAnnotations()
	m.checkTimeouts()
	m.checkHandovers()
	m.checkLines()
	m.checkDeliveryControls()
	m.checkChanges()
	m.checkDepths()
	m.checkReplies()
	m.checkBackups()
	m.checkRestoredCopies()
	m.checkTails()
	m.checkLists()
	m.checkAccess()
	m.checkLinks()
	m.checkBlocks()
	m.checkProgress()
	return m.violations
}

func (m *model) addViolation(p Property, format string, args ...any) {
	m.violations = append(m.violations, Violation{p, fmt.Sprintf(format, args...)})
}
