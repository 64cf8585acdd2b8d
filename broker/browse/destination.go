package browse

import (
	"warren/amqp/wire"
	"warren/internal/fields"
	"warren/mq"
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

// nameBytesMax is how long a name or a routing key of AMQP is at most.
const nameBytesMax = 255

// ReadDestination reads what Append wrote. Names that are too long for a message are malformed.
func ReadDestination(p *fields.Reader) Destination {
	d := Destination{Queue: p.Text(), Returns: p.Bool(), Exchange: p.Text(), Key: p.Text(), OwnKey: p.Bool(), Copy: p.Uint()}
	if max(len(d.Queue), len(d.Exchange), len(d.Key)) > nameBytesMax {
		p.Fail()
	}
	return d
}

// Origin is the queue that a message was in before it came to the queue where it is: that
// of its latest death elsewhere, "" if it has none.
func Origin(c mq.Content, in string) string {
	for _, d := range deaths(c) {
		t, _ := d.(mq.Table)
		if name, _ := t.String("queue"); name != "" && name != in {
			return name
		}
	}
	return ""
}

// ReturnsWith is the exchange and the routing key that a message gets when it is moved back to a
// queue: those that it had before its latest death there.
func ReturnsWith(c mq.Content, queue string) (exchange, key string) {
	for _, d := range deaths(c) {
		t, _ := d.(mq.Table)
		if in, _ := t.String("queue"); in != queue {
			continue
		}
		x, ok := t.String("exchange")
		k, _ := t.Get("routing-keys")
		keys, _ := k.([]any)
		if !ok || len(keys) == 0 || len(x) > nameBytesMax {
			break
		}
		if first, ok := keys[0].(string); ok && len(first) <= nameBytesMax {
			return x, first
		}
	}
	return string(c.Exchange()), string(c.RoutingKey())
}

// deaths are the entries of a message's x-death header.
func deaths(c mq.Content) []any {
	raw := wire.PeekProperty(c.Properties(), wire.HasHeaders)
	if len(raw) == 0 {
		return nil
	}
	headers, _, err := wire.ParseTable(raw)
	if err != nil {
		return nil // it was checked when it came
	}
	v, _ := headers.Get("x-death")
	all, _ := v.([]any)
	return all
}
