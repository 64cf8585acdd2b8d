package browse

import (
	"time"

	"warren/internal/fields"
	"warren/mq"
	"warren/mq/format"
)

// Destination is where an operator has messages sent.
type Destination struct {
	// Queue is where they go, if it is not "". Returns says that they died there, and get
	// back the exchange and key that they had; others keep those that they have.
	Queue   string
	Returns bool
	// Exchange is where they are published otherwise, with Key, or with OwnKey each with
	// the one that it has.
	Exchange, Key string
	OwnKey        bool
	// Copy is a number of its own for whatever is copied once; 0 if it is moved.
	Copy uint64
}

// Append writes it into frames and logs.
func (d *Destination) Append(b []byte) []byte {
	b = fields.AppendBool(fields.AppendString(b, d.Queue), d.Returns)
	b = fields.AppendBool(fields.AppendString(fields.AppendString(b, d.Exchange), d.Key), d.OwnKey)
	return fields.AppendUint(b, d.Copy)
}

// maxNameBytes is how long a name or a routing key of AMQP is at most.
const maxNameBytes = 255

// ReadDestination reads what Append wrote. Names that are too long for a message are malformed.
func ReadDestination(p *fields.Reader) Destination {
	d := Destination{Queue: p.Text(), Returns: p.Bool(), Exchange: p.Text(), Key: p.Text(), OwnKey: p.Bool(), Copy: p.Uint()}
	if max(len(d.Queue), len(d.Exchange), len(d.Key)) > maxNameBytes {
		p.Fail()
	}
	return d
}

// Origin is the queue that a message was in before it came to the queue where it is: that
// of its latest death elsewhere, "" if it has none.
func Origin(c mq.Content, in string) string {
	if cause, _, _ := Death(c, in); cause.Origin != in {
		return cause.Origin
	}
	return ""
}

// Cause is where and why a message was dead-lettered.
type Cause struct{ Origin, Reason string }

// Death returns the cause and time of the latest death of a message outside the queue that it is in, or else of
// its latest death there. It does not know who wrote the x-death header: see Message.DeadLetter.
func Death(c mq.Content, in string) (cause Cause, atMs int64, ok bool) {
	deaths, at := format.ReadDeaths(format.Headers(c)), -1
	for i := range deaths {
		if name := deaths.Queue(i); name != "" && name != in {
			at = i
			break
		} else if name != "" && at < 0 {
			at = i
		}
	}
	if at < 0 {
		return cause, 0, false
	}
	entry, _ := deaths[at].(mq.Table)
	value, _ := entry.Get("time")
	if t, ok := value.(time.Time); ok {
		atMs = t.UnixMilli()
	}
	return Cause{deaths.Queue(at), deaths.Reason(at)}, atMs, true
}

// DeadLetters selects the dead letters with one cause between two positions of a queue. A later arrival has a
// higher position, even if it is a message that was retried and has died again.
type DeadLetters struct {
	Cause
	First, Last mq.Seq
}

// Include reports whether a message of queue in is selected. It must have been read with Question.Stored; a
// leader that ignores that field marks no dead letter, so nothing is selected.
func (d *DeadLetters) Include(m *Message, in string) bool {
	if !m.DeadLetter || m.Seq < d.First || m.Seq > d.Last {
		return false
	}
	cause, _, ok := Death(m.Content, in)
	return ok && cause == d.Cause
}

// ReturnsWith is the exchange and the routing key that a message gets when it is moved back to a
// queue: those that it had before its latest death there.
func ReturnsWith(c mq.Content, queue string) (exchange, key string) {
	deaths := format.ReadDeaths(format.Headers(c))
	for i := range deaths {
		if deaths.Queue(i) != queue {
			continue
		}
		x, k, ok := deaths.Address(i)
		if !ok || len(x) > maxNameBytes {
			break
		}
		if first, ok := k.(string); ok && len(first) <= maxNameBytes {
			return x, first
		}
	}
	return string(c.Exchange()), string(c.RoutingKey())
}
