package load

import (
	"fmt"
	"strings"
	"sync"
	"time"
)

// Message is all that clients know of one message.
type Message struct {
	ID        string
	Queue     string // that it comes out of, without the prefix of its World
	Publisher string
	Session   int // of the publisher: its connections are counted from 0
	Number    int // of the publisher's messages, through all sessions
	Node      int // that it was published at

	Sent      time.Time
	Confirmed time.Time // zero if it was not
	Rejected  time.Time
	Returned  bool
	Delay     time.Duration // that it was to be kept back for
	Copies    bool          // several publishers send the same one, and one is kept
	Priority  uint8
	Limited   bool // its queue refuses what it has no room for
	Undone    bool // it was published in a transaction that nobody committed
	Handed    []*Delivery
}

// Delivery is one time that a message was handed to a consumer.
type Delivery struct {
	At          time.Time
	Consumer    string // with the number of its connection
	Node        int
	Redelivered bool
	Asked       time.Time // with basic.get; zero if it came by itself
	Acked       time.Time // sent; zero if it was not
	Committed   bool      // the ack, in a transaction whose end was answered
	Requeued    time.Time
}

// String is the history of a message.
func (m *Message) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "%s at node%d: sent %s", m.ID, m.Node, Clock(m.Sent))
	addTime := func(what string, at time.Time) {
		if !at.IsZero() {
			fmt.Fprintf(&b, " %s %s", what, Clock(at))
		}
	}
	addTime("confirmed", m.Confirmed)
	addTime("rejected", m.Rejected)
	if m.Returned {
		b.WriteString(" returned")
	}
	if m.Undone {
		b.WriteString(" not committed")
	}
	for _, d := range m.Handed {
		fmt.Fprintf(&b, " | %s to %s", Clock(d.At), d.Consumer)
		if d.Redelivered {
			b.WriteString(" redelivered")
		}
		addTime("acked", d.Acked)
		addTime("requeued", d.Requeued)
	}
	return b.String()
}

// Clock is a time as it stands in nodes' logs.
func Clock(t time.Time) string { return t.Format("15:04:05.000") }

// Journal is what clients saw in one run.
type Journal struct {
	Mu       sync.Mutex // for all that follows, while there are clients
	Messages map[string]*Message
	First    map[string][]*Message // what each consumer got that was not redelivered, in order
	Last     map[string]time.Time  // when each consumer, whatever its connection, last heard of its queue
	Silences []Silence
	Declared []string // queues
	Breaches []Breach

	// Late tells whether a client may have read a delivery long after its node sent it, as
	// when that was about to stop. Then it says little that others read it before. nil: none.
	Late func(*Delivery) bool
}

// Silence is a time in which a consumer heard nothing of its queue.
type Silence struct {
	Consumer string
	Node     int
	Queue    string
	From, To time.Time
}

// Breach is something that Warren promises not to do.
type Breach struct{ Promise, What string }

// NewJournal makes an empty one.
func NewJournal() *Journal {
	return &Journal{Messages: map[string]*Message{}, First: map[string][]*Message{}, Last: map[string]time.Time{}}
}

// Breach notes that a promise was broken.
func (j *Journal) Breach(promise, format string, args ...any) {
	j.Mu.Lock()
	defer j.Mu.Unlock()
	j.Broke(promise, "%s", Clock(time.Now())+" "+fmt.Sprintf(format, args...))
}

// Broke is Breach for those who hold the mutex.
func (j *Journal) Broke(promise, format string, args ...any) {
	j.Breaches = append(j.Breaches, Breach{promise, fmt.Sprintf(format, args...)})
}

// Sending notes a message before it is sent. If another publisher has sent the
// same one, that is returned.
func (j *Journal) Sending(m *Message) *Message {
	j.Mu.Lock()
	defer j.Mu.Unlock()
	if old := j.Messages[m.ID]; old != nil {
		return old
	}
	j.Messages[m.ID] = m
	return m
}

// recordConfirm notes what became of a message.
func (j *Journal) recordConfirm(m *Message, ack bool) {
	j.Mu.Lock()
	defer j.Mu.Unlock()
	switch now := time.Now(); {
	case !ack:
		m.Rejected = now
	case m.Confirmed.IsZero():
		m.Confirmed = now
	}
}

func (j *Journal) recordReturn(id string) {
	j.Mu.Lock()
	defer j.Mu.Unlock()
	if m := j.Messages[id]; m != nil {
		m.Returned = true
	}
}

// Handed notes a delivery of the message id to a consumer, whose name without
// its connection is base.
func (j *Journal) Handed(id, queue, base string, d *Delivery) {
	j.Mu.Lock()
	defer j.Mu.Unlock()
	m := j.Messages[id]
	if m == nil {
		m = &Message{ID: id, Queue: queue}
		j.Messages[id] = m
		j.Broke("nothing comes that nobody sent", "%s %s to %s", Clock(d.At), id, d.Consumer)
	}
	m.Handed = append(m.Handed, d)
	if !d.Redelivered {
		j.First[d.Consumer] = append(j.First[d.Consumer], m)
	}
	j.recordActivity(base, d.Node, queue, d.At)
}

// recordEmpty notes that a consumer has heard that its queue is empty.
func (j *Journal) recordEmpty(base string, node int, queue string) {
	j.Mu.Lock()
	defer j.Mu.Unlock()
	j.recordActivity(base, node, queue, time.Now())
}

// recordActivity notes that a consumer has heard of its queue. The mutex is held.
func (j *Journal) recordActivity(base string, node int, queue string, at time.Time) {
	if last, ok := j.Last[base]; ok && at.Sub(last) > SilenceMin {
		j.Silences = append(j.Silences, Silence{base, node, queue, last, at})
	}
	j.Last[base] = at
}

// SilenceMin is from where on a time without deliveries is worth a note.
const SilenceMin = 500 * time.Millisecond

// timestampOnSuccess sets a time of a delivery, unless doing what it stands for fails.
func (j *Journal) timestampOnSuccess(at *time.Time, do func() error) error {
	j.Mu.Lock()
	defer j.Mu.Unlock()
	if err := do(); err != nil {
		return err
	}
	*at = time.Now()
	return nil
}

// ConfirmedSince counts the messages that were sent after a time and are confirmed. An
// empty queue stands for all.
func (j *Journal) ConfirmedSince(queue string, sent time.Time) (n int) {
	j.Mu.Lock()
	defer j.Mu.Unlock()
	for _, m := range j.Messages {
		if m.Sent.After(sent) && !m.Confirmed.IsZero() && (queue == "" || m.Queue == queue) {
			n++
		}
	}
	return n
}

// Outstanding counts the messages that were confirmed and have not come, and has
// the history of the oldest.
func (j *Journal) Outstanding() (missing int, oldest string) {
	j.Mu.Lock()
	defer j.Mu.Unlock()
	var first *Message
	for _, m := range j.Messages {
		if m.Confirmed.IsZero() || m.Returned || len(m.Handed) > 0 {
			continue
		}
		missing++
		if first == nil || m.Sent.Before(first.Sent) {
			first = m
		}
	}
	if first != nil {
		oldest = first.String()
	}
	return missing, oldest
}
