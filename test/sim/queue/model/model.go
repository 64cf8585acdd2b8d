// Package model is a reference model of an AMQP broker, and the oracle that holds a history against
// it. It follows docs/develop/guarantees.md and imports none of the engine.
//
// Clients work concurrently, and a request may have an unknown outcome. So the model does not
// compute one state. For each span of time it computes all states that are possible: of the
// topology (register.go), and of each message (stay.go). A violation is an observation that no
// possible state explains.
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
	// DeadLettersKept is how many dead letters of one queue wait for room in a full queue.
	DeadLettersKept int
	// DeadLettersFree is how many of them take no room in their own queue.
	DeadLettersFree int
	// Overtakes says that a basic.get, a purge, a basic.cancel or a close may overtake the unconfirmed
	// publishes and the settlements of its channel.
	Overtakes bool
	// ReordersReturns says that messages of a quorum queue come back in the order of their return.
	ReordersReturns bool
	// HeaderBytes bounds the bytes that a length limit counts for a message besides its body.
	HeaderBytes int
	// FailsAtDeletions says that a request which races the deletion of a queue or an exchange may close the connection.
	FailsAtDeletions bool
	// CachesPermissions says that a channel keeps the permissions that it has used.
	CachesPermissions bool
}

// Property is a promise that the oracle checks.
type Property string

// The properties. The simulated cluster checks crashes and leaks itself.
const (
	// Conservation: a confirmed message ends in a permitted place, or is gone for a reason that applied while it lived.
	Conservation Property = "conservation"
	// Origin: a delivered message was published, is intact, and has come a permitted way.
	Origin Property = "origin"
	// Uniqueness: there are no duplicates beyond at-least-once delivery, and redelivered=false is true.
	Uniqueness Property = "uniqueness"
	// Order: a ready message is not overtaken by a later one, a basic.get or a purge.
	Order Property = "order"
	// Progress: a healthy cluster answers, and keeps its connections, queues and consumers.
	Progress Property = "progress"
	// Backup: a backup has every message that was in its queue during the whole backup.
	Backup Property = "backup"
	// Access: no revoked credential or permission is accepted.
	Access Property = "access"
)

// Violation is an observation that breaks a property.
type Violation struct {
	Property Property
	Text     string
}

// Short names for the time of a history.
type (
	timestamp = history.Time
	span      = history.Span
)

const never = history.Never

func always() span { return span{From: -never, To: never} }

func since(t timestamp) span { return span{From: t, To: never} }

// model is the knowledge about one history.
type model struct {
	*history.History
	broker Broker
	faults *faultSpans
	topology
	settings   map[string][]setting // by queue
	consumers  map[string][]*history.Consumer
	deliveries map[location][]*delivery // in the order of their arrival
	stays      map[location][]*stay     // all that are possible, whatever was observed
	inQueue    map[string][]*stay
	copies     map[location]int // how many copies of a message can come to a place
	unchecked  map[int]bool     // messages
	truncated  bool             // the stays of some message are incomplete, or those of a queue too many
	violations []Violation
}

// Check returns the violations in a history. All queues but h.Undrained must have been consumed to their end.
func Check(h *history.History, b Broker) []Violation {
	m := &model{History: h, broker: b, faults: classifyFaults(h, b.Latency)}
	m.indexConsumers()
	m.buildTopology()
	m.indexDeliveries()
	m.findStays()
	for _, message := range h.Messages {
		if !m.unchecked[message.ID] {
			m.checkMessage(message)
		}
	}
	m.checkUniqueness()
	m.checkOrder()
	m.checkReplies()
	m.checkBackups()
	m.checkTails()
	m.checkLists()
	m.checkAccess()
	m.checkProgress()
	return m.violations
}

func (m *model) addViolation(p Property, format string, args ...any) {
	m.violations = append(m.violations, Violation{p, fmt.Sprintf(format, args...)})
}
