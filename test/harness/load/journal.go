package load

import (
	"fmt"
	"strings"
	"sync"
	"time"
)

// Message is the history of one message as observed by clients.
type Message struct {
	ID        string
	Queue     string // queue that delivers it, without the Workload's prefix
	Publisher string
	Session   int // publisher's connection number, from 0
	Number    int // publisher's sequence number, across sessions
	Node      int // node at which it was published

	SentAt          time.Time
	ConfirmedAt     time.Time // zero if unconfirmed
	RejectedAt      time.Time
	Returned        bool
	Delay           time.Duration // requested delivery delay
	Deduplicated    bool          // sent by several publishers and deduplicated
	Priority        uint8
	RejectsWhenFull bool // its queue rejects publishes when full
	RolledBack      bool // published in a transaction that was not committed
	Deliveries      []*Delivery
}

// Delivery is one delivery of a message to a consumer.
type Delivery struct {
	At          time.Time
	Consumer    string // includes the session number
	Node        int
	Redelivered bool
	RequestedAt time.Time // time of the basic.get; zero for basic.deliver
	AckedAt     time.Time // when the ack was sent; zero if it was not
	Committed   bool      // the ack's transaction was committed
	RequeuedAt  time.Time
}

// String returns the history of the message.
func (m *Message) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "%s at node%d: sent %s", m.ID, m.Node, FormatTime(m.SentAt))
	addTime := func(label string, at time.Time) {
		if !at.IsZero() {
			fmt.Fprintf(&b, " %s %s", label, FormatTime(at))
		}
	}
	addTime("confirmed", m.ConfirmedAt)
	addTime("rejected", m.RejectedAt)
	if m.Returned {
		b.WriteString(" returned")
	}
	if m.RolledBack {
		b.WriteString(" not committed")
	}
	for _, d := range m.Deliveries {
		fmt.Fprintf(&b, " | %s to %s", FormatTime(d.At), d.Consumer)
		if d.Redelivered {
			b.WriteString(" redelivered")
		}
		addTime("acked", d.AckedAt)
		addTime("requeued", d.RequeuedAt)
	}
	return b.String()
}

// FormatTime formats t as in node logs.
func FormatTime(t time.Time) string { return t.Format("15:04:05.000") }

// Journal records what clients observed in one run.
type Journal struct {
	Mu              sync.Mutex // guards the fields below while clients run
	Messages        map[string]*Message
	FirstDeliveries map[string][]*Message // first deliveries in order, by consumer
	LastResponse    map[string]time.Time  // time of the last response from the queue, by client name
	Silences        []Silence
	DeclaredQueues  []string
	Violations      []Violation

	// MayBeLate reports whether a client may have read a delivery long after its node sent it, for example
	// just before the node stopped. The order of such a delivery is not checked. It may be nil.
	MayBeLate func(*Delivery) bool
}

// Silence is an interval in which a consumer received nothing from its queue.
type Silence struct {
	Consumer string
	Node     int
	Queue    string
	From, To time.Time
}

// Violation is a failure of one of Warren's guarantees. Guarantee is a short label by which Report groups the
// violations.
type Violation struct{ Guarantee, Detail string }

// NewJournal returns an empty Journal.
func NewJournal() *Journal {
	return &Journal{Messages: map[string]*Message{}, FirstDeliveries: map[string][]*Message{}, LastResponse: map[string]time.Time{}}
}

// AddViolation records a violation with the current time.
func (j *Journal) AddViolation(guarantee, format string, args ...any) {
	j.Mu.Lock()
	defer j.Mu.Unlock()
	j.AddViolationLocked(guarantee, "%s", FormatTime(time.Now())+" "+fmt.Sprintf(format, args...))
}

// AddViolationLocked records a violation. The caller must hold Mu.
func (j *Journal) AddViolationLocked(guarantee, format string, args ...any) {
	j.Violations = append(j.Violations, Violation{guarantee, fmt.Sprintf(format, args...)})
}

// RecordPublish records a message before it is sent. If another publisher has sent the same ID, it returns
// the existing record.
func (j *Journal) RecordPublish(m *Message) *Message {
	j.Mu.Lock()
	defer j.Mu.Unlock()
	if old := j.Messages[m.ID]; old != nil {
		return old
	}
	j.Messages[m.ID] = m
	return m
}

func (j *Journal) recordConfirm(m *Message, ack bool) {
	j.Mu.Lock()
	defer j.Mu.Unlock()
	switch now := time.Now(); {
	case !ack:
		m.RejectedAt = now
	case m.ConfirmedAt.IsZero():
		m.ConfirmedAt = now
	}
}

func (j *Journal) recordReturn(id string) {
	j.Mu.Lock()
	defer j.Mu.Unlock()
	if m := j.Messages[id]; m != nil {
		m.Returned = true
	}
}

// RecordDelivery records a delivery of message id. client is the consumer's name without the session number.
func (j *Journal) RecordDelivery(id, queue, client string, d *Delivery) {
	j.Mu.Lock()
	defer j.Mu.Unlock()
	m := j.Messages[id]
	if m == nil {
		m = &Message{ID: id, Queue: queue}
		j.Messages[id] = m
		j.AddViolationLocked("only published messages are delivered", "%s %s to %s", FormatTime(d.At), id, d.Consumer)
	}
	m.Deliveries = append(m.Deliveries, d)
	if !d.Redelivered {
		j.FirstDeliveries[d.Consumer] = append(j.FirstDeliveries[d.Consumer], m)
	}
	j.recordActivity(client, d.Node, queue, d.At)
}

// recordEmpty records a basic.get-empty response.
func (j *Journal) recordEmpty(client string, node int, queue string) {
	j.Mu.Lock()
	defer j.Mu.Unlock()
	j.recordActivity(client, node, queue, time.Now())
}

// recordActivity records a response from a consumer's queue. The caller must hold Mu.
func (j *Journal) recordActivity(client string, node int, queue string, at time.Time) {
	if last, ok := j.LastResponse[client]; ok && at.Sub(last) > SilenceMin {
		j.Silences = append(j.Silences, Silence{client, node, queue, last, at})
	}
	j.LastResponse[client] = at
}

// SilenceMin is the shortest interval without deliveries that is recorded.
const SilenceMin = 500 * time.Millisecond

// timestampOnSuccess calls do and, if it succeeds, sets *at to the current time.
func (j *Journal) timestampOnSuccess(at *time.Time, do func() error) error {
	j.Mu.Lock()
	defer j.Mu.Unlock()
	if err := do(); err != nil {
		return err
	}
	*at = time.Now()
	return nil
}

// ConfirmedSince counts the confirmed messages that were sent after the given time. An empty queue name
// matches all queues.
func (j *Journal) ConfirmedSince(queue string, since time.Time) (n int) {
	j.Mu.Lock()
	defer j.Mu.Unlock()
	for _, m := range j.Messages {
		if m.SentAt.After(since) && !m.ConfirmedAt.IsZero() && (queue == "" || m.Queue == queue) {
			n++
		}
	}
	return n
}

// Outstanding returns the number of confirmed but undelivered messages, and the history of the oldest.
func (j *Journal) Outstanding() (missing int, oldest string) {
	j.Mu.Lock()
	defer j.Mu.Unlock()
	var first *Message
	for _, m := range j.Messages {
		if m.ConfirmedAt.IsZero() || m.Returned || len(m.Deliveries) > 0 {
			continue
		}
		missing++
		if first == nil || m.SentAt.Before(first.SentAt) {
			first = m
		}
	}
	if first != nil {
		oldest = first.String()
	}
	return missing, oldest
}
