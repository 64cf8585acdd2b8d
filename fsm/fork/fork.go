package fork

import (
	"sort"
	"strings"

	"warren/fsm/queue"
	"warren/internal/fields"
	"warren/mq"
)

// Fork is what a standby had at its promotion.
type Fork struct {
	History    string // of the former primary
	PointMs    int64  // the replication point; 0 if the first copy was incomplete
	PromotedMs int64
	Names      Names
	Ends       []End // by queue; none if the copy was incomplete
}

// End is how far a queue or stream had been copied.
type End struct {
	Queue  mq.QueueID
	Last   mq.Seq // of a stream: its next offset
	LastMs int64  // the time of a stream's last chunk
	Stamps queue.Stamps
}

// IsOf reports whether a history is that of the former primary, or came from it by disaster recoveries.
func (f *Fork) IsOf(history string) bool { return strings.HasPrefix(history+"+", f.History+"+") }

// Had reports whether the standby had a message, or knew of its removal. In doubt, it reports false. A former
// primary that has gone back in time reuses seqs, but with other stamps, and offsets, but at later times.
func (f *Fork) Had(m Message) bool {
	i := sort.Search(len(f.Ends), func(i int) bool { return f.Ends[i].Queue >= m.Queue })
	if i == len(f.Ends) || f.Ends[i].Queue != m.Queue {
		return false
	}
	if m.StagedIn != 0 { // the standby may have had the message without its commit
		return false
	}
	end := &f.Ends[i]
	return m.Seq <= end.Last && m.TimeMs <= end.LastMs && m.Stamp == end.Stamps.Of(m.Seq)
}

// Layout lists the stored fields.
func (e *End) Layout(c *fields.Codec) {
	c.Uint(&e.Queue)
	c.Uint(&e.Last)
	c.Int(&e.LastMs)
	e.Stamps.Layout(c)
}

func (f *Fork) layout(c *fields.Codec) {
	c.Text(&f.History)
	c.Int(&f.PointMs, &f.PromotedMs)
	c.Uints(&f.Names)
	c.List(&f.Ends, (*End).Layout)
}

// Encode returns the input of Parse.
func (f *Fork) Encode() []byte { return fields.Encode(nil, f.layout) }

// Parse decodes the output of Encode.
func Parse(b []byte) (*Fork, error) {
	f := &Fork{}
	return f, fields.DecodeAll(b, f.layout)
}
