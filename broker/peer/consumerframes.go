package peer

import (
	"math"

	"warren/broker/dispatch"
	"warren/internal/fields"
	"warren/mq"
)

// This file has the contents of the frames about one consumer, which follow their group.

// Holder begins a home's frame about one of its consumers.
type Holder struct {
	Term  uint64 // of the leader that the frame is for
	Queue mq.QueueID
	Key   dispatch.Key
}

func (h *Holder) layout(c *fields.Codec) {
	c.Uint(&h.Term)
	c.Uint(&h.Key.Incarnation)
	c.Uint(&h.Queue)
	c.Uint(&h.Key.Consumer)
}

// Credit is the content of a FrameCredit.
type Credit struct {
	Holder
	Messages, Bytes int
}

// Layout lists the fields of the frame.
func (r *Credit) Layout(c *fields.Codec) {
	r.Holder.layout(c)
	c.UpTo(math.MaxInt, &r.Messages, &r.Bytes)
}

// Granted is the content of a FrameGrant.
type Granted struct {
	Holder
	Grant dispatch.Grant
}

// Layout lists the fields of the frame.
func (r *Granted) Layout(c *fields.Codec) {
	r.Holder.layout(c)
	grantLayout(&r.Grant, c)
}

func grantLayout(g *dispatch.Grant, c *fields.Codec) {
	c.Uint(&g.Version, &g.Limit)
	c.Bool(&g.Drain, &g.Echo)
}

// GrantReport is the content of a FrameGrantReport.
type GrantReport struct {
	Term            uint64
	dispatch.Report // without the incarnation
	Available       uint64
}

// Layout lists the fields of the frame.
func (r *GrantReport) Layout(c *fields.Codec) {
	c.Uint(&r.Term)
	c.Uint(&r.Consumer)
	c.Uint(&r.Version)
	c.Bool(&r.Drained, &r.Echoed, &r.SingleActive, &r.Active)
	c.Uint(&r.Available)
}

// TimedOut is the content of a FrameTimedOut.
type TimedOut struct {
	Term            uint64
	Held            []Unacked
	BeginsProbation bool
	Time            uint32 // on the leader's clock, in TimeoutUnit
}

// Layout lists the fields of the frame.
func (r *TimedOut) Layout(c *fields.Codec) {
	c.Uint(&r.Term)
	c.Field(&r.Held, AppendUnacked, ReadUnacked)
	c.Bool(&r.BeginsProbation)
	c.UpTo(math.MaxUint32, &r.Time)
}

// Response is how a consumer that had timed out has settled a delivery.
type Response struct {
	Verdict     mq.Verdict // on Late
	Overdue     uint32     // see dispatch.Response
	Late        []mq.Seq   // the deliveries that had timed out; empty if the client has settled another one in time
	LastTimeout uint32     // see dispatch.Response
}

// Responded is the content of a FrameResponded.
type Responded struct {
	Holder
	Response
}

// Layout lists the fields of the frame.
func (r *Responded) Layout(c *fields.Codec) {
	r.Holder.layout(c)
	c.Byte(&r.Verdict)
	c.UpTo(math.MaxInt32, &r.Overdue)
	c.Uints(&r.Late)
	c.UpTo(math.MaxUint32, &r.LastTimeout)
}

// Progress is the content of a FrameProgress: the deliveries that a client is still working on.
type Progress struct {
	Holder
	Seqs []mq.Seq
}

// Layout lists the fields of the frame.
func (p *Progress) Layout(c *fields.Codec) {
	p.Holder.layout(c)
	c.Uints(&p.Seqs)
}

// Superseded is the content of a FrameSuperseded, which names no group.
type Superseded struct{ dispatch.Key }

// Layout lists the fields of the frame.
func (r *Superseded) Layout(c *fields.Codec) { keyLayout(&r.Key, c) }
