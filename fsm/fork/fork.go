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

// AppendTo appends the input of ReadEnd.
func (e End) AppendTo(dst []byte) []byte {
	dst = fields.AppendUint(fields.AppendUint(dst, uint64(e.Queue)), uint64(e.Last))
	return e.Stamps.AppendTo(fields.AppendInt(dst, e.LastMs))
}

// ReadEnd decodes the output of End.AppendTo.
func ReadEnd(p *fields.Reader) End {
	return End{Queue: mq.QueueID(p.Uint()), Last: mq.Seq(p.Uint()), LastMs: p.Int(), Stamps: queue.ReadStamps(p)}
}

// Encode returns the input of Parse.
func (f *Fork) Encode() []byte {
	b := fields.AppendInt(fields.AppendInt(fields.AppendString(nil, f.History), f.PointMs), f.PromotedMs)
	b = fields.AppendUint(b, uint64(len(f.Names)))
	for _, n := range f.Names {
		b = fields.AppendUint(b, uint64(n))
	}
	b = fields.AppendUint(b, uint64(len(f.Ends)))
	for _, e := range f.Ends {
		b = e.AppendTo(b)
	}
	return b
}

// Parse decodes the output of Encode.
func Parse(b []byte) (*Fork, error) {
	p := fields.Read(b)
	f := &Fork{History: p.Text(), PointMs: p.Int(), PromotedMs: p.Int()}
	for range p.Count() {
		f.Names = append(f.Names, Name(p.Uint()))
	}
	for range p.Count() {
		f.Ends = append(f.Ends, ReadEnd(&p))
	}
	return f, p.Done()
}
