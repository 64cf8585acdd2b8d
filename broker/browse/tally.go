package browse

import (
	"warren/internal/fields"
	"warren/mq"
)

const (
	// tallyBytesMax bounds the memory of a Tally, whose header may have another value in each message.
	tallyBytesMax = 8 << 20
	// valueOverhead is about what a Tally needs for a value, beside its text.
	valueOverhead = 80
)

// Counts are the numbers of some messages, by the states that a queue's own counts have.
type Counts struct{ Ready, Unacked, Scheduled uint64 }

func countsOf(s State) (c Counts) {
	switch s {
	case Ready:
		c.Ready = 1
	case Unacked, Waiting:
		c.Unacked = 1
	case Scheduled:
		c.Scheduled = 1
	}
	return c
}

// Add adds other counts.
func (c *Counts) Add(other Counts) {
	c.Ready += other.Ready
	c.Unacked += other.Unacked
	c.Scheduled += other.Scheduled
}

// Total returns the number of messages in all states.
func (c Counts) Total() uint64 { return c.Ready + c.Unacked + c.Scheduled }

// Tally is the response to a Query with CountBy.
type Tally struct {
	// ByValue has the messages without the header under "".
	ByValue map[string]*Counts
	// Others are the messages whose values came too late to fit into ByValue.
	Others Counts
	Next   mq.Seq // as in Page

	bytes int
}

// Layout lists the fields of the response.
func (t *Tally) Layout(c *fields.Codec) {
	c.Uint(&t.Next)
	t.Others.layout(c)
	c.Map(&t.ByValue, func(value *string, counts **Counts) {
		c.Text(value)
		c.Target(counts, (*Counts).layout)
	})
}

func (c *Counts) layout(codec *fields.Codec) { codec.Uint(&c.Ready, &c.Unacked, &c.Scheduled) }

// Extend adds the Tally of the messages that follow.
func (t *Tally) Extend(next *Tally) {
	for value, counts := range next.ByValue {
		t.add([]byte(value), *counts)
	}
	t.Others.Add(next.Others)
	t.Next = next.Next
}

func (t *Tally) add(value []byte, counts Counts) {
	if known := t.ByValue[string(value)]; known != nil {
		known.Add(counts)
		return
	}

	if t.bytes >= tallyBytesMax && len(value) > 0 {
		t.Others.Add(counts)
		return
	}
	if t.ByValue == nil {
		t.ByValue = map[string]*Counts{}
	}
	t.ByValue[string(value)] = new(counts)
	t.bytes += len(value) + valueOverhead
}
