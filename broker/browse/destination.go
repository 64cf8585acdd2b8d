package browse

import (
	"time"

	"warren/internal/fields"
	"warren/mq"
	"warren/mq/format"
)

// Destination is the target of a move or copy.
type Destination struct {
	// Queue, if not empty, is the target queue. Returns is set if the messages were dead-lettered from that
	// queue; they then get back their original exchange and routing key. Otherwise they keep their current
	// ones.
	Queue   string
	Returns bool
	// Exchange is the target if Queue is empty. Messages are published with Key or, if OwnKey is set, with
	// their own keys.
	Exchange, Key string
	OwnKey        bool
	// Copy is a unique ID of a copy operation, or 0 for a move.
	Copy uint64
}

// Layout lists the fields for frames and logs.
func (d *Destination) Layout(c *fields.Codec) {
	c.Text(&d.Queue)
	c.Bool(&d.Returns)
	c.Text(&d.Exchange, &d.Key)
	c.Bool(&d.OwnKey)
	c.Uint(&d.Copy)
	c.Require(max(len(d.Queue), len(d.Exchange), len(d.Key)) <= maxNameBytes)
}

// maxNameBytes is the size of the longest name that a message can have.
const maxNameBytes = 255

// Origin returns the queue, other than currentQueue, that most recently dead-lettered a message, or "".
func Origin(c mq.Content, currentQueue string) string {
	if cause, _, _ := Death(c, currentQueue); cause.Origin != currentQueue {
		return cause.Origin
	}
	return ""
}

// Cause is where and why a message was dead-lettered.
type Cause struct{ Origin, Reason string }

// Death returns the cause and time of a message's latest dead-lettering by a queue other than currentQueue.
// If there is none, it returns the latest by currentQueue. It does not verify who wrote the x-death header:
// see Message.DeadLetter.
func Death(c mq.Content, currentQueue string) (cause Cause, atMs int64, ok bool) {
	deaths, index := format.ReadDeaths(format.Headers(c)), -1
	for i := range deaths {
		if name := deaths.Queue(i); name != "" && name != currentQueue {
			index = i
			break
		} else if name != "" && index < 0 {
			index = i
		}
	}
	if index < 0 {
		return cause, 0, false
	}
	entry, _ := deaths[index].(mq.Table)
	value, _ := entry.Get("time")
	if t, ok := value.(time.Time); ok {
		atMs = t.UnixMilli()
	}
	return Cause{deaths.Queue(index), deaths.Reason(index)}, atMs, true
}

// DeadLetters selects the dead letters with one cause between two positions of a queue. A later arrival has a
// higher position, even if it is a message that was retried and dead-lettered again.
type DeadLetters struct {
	Cause
	First, Last mq.Seq
}

// Include reports whether a message in currentQueue is selected. The message must have been read with
// Query.Stored. A leader that ignores that field marks no dead letter, so nothing is selected.
func (d *DeadLetters) Include(m *Message, currentQueue string) bool {
	if !m.DeadLetter || m.Seq < d.First || m.Seq > d.Last {
		return false
	}
	cause, _, ok := Death(m.Content, currentQueue)
	return ok && cause == d.Cause
}

// ReturnsWith returns the exchange and routing key for a message that is moved back to a queue: those that it
// had before that queue last dead-lettered it.
func ReturnsWith(c mq.Content, queue string) (exchange, key string) {
	deaths := format.ReadDeaths(format.Headers(c))
	for i := range deaths {
		if deaths.Queue(i) != queue {
			continue
		}
		deathExchange, deathKey, ok := deaths.Address(i)
		if !ok || len(deathExchange) > maxNameBytes {
			break
		}
		if firstKey, ok := deathKey.(string); ok && len(firstKey) <= maxNameBytes {
			return deathExchange, firstKey
		}
	}
	return string(c.Exchange()), string(c.RoutingKey())
}
