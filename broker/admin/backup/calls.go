package backup

import (
	"math"

	"warren/broker/peer"
	"warren/fsm/fork"
	"warren/internal/fields"
	"warren/internal/remote"
	"warren/mq"
)

// The requests to a group's leader. The variants 0 and 4 are retired.
var (
	// holdCall suspends the handovers for some milliseconds at most, and returns the number of that hold.
	holdCall = remote.New(peer.KindBackup.Variant(5), fields.Uint[uint64], fields.Uint[uint64])
	// endHoldCall ends a hold, and reports whether that was still in effect.
	endHoldCall = remote.New(peer.KindBackup.Variant(6), fields.Uint[uint64], fields.Bool)
	captureCall = remote.New(peer.KindBackup.Variant(7), fields.Nothing, (*captured).layout)

	// compareCall reports for each message of one queue whether it is still there.
	compareCall  = remote.New(peer.KindBackup.Variant(10), fields.Many((*fork.Message).Layout), fields.Many(fields.Bool))
	endsCall     = remote.New(peer.KindBackup.Variant(11), (*endsQuery).layout, fields.Many((*fork.End).Layout))
	restoredCall = remote.New(peer.KindBackup.Variant(12), (*restoredQuery).layout, fields.Uint[mq.Seq])
	undoneCall   = remote.New(peer.KindBackup.Variant(13), (*position).layout, (*fork.UndonePage).Layout)
)

// The requests to the node that has a capture. They may be repeated. An empty response marks the end of a read.
var (
	keepAliveCall = remote.New(peer.KindBackup.Variant(2), fields.Uint[uint64], fields.Nothing)
	releaseCall   = remote.New(peer.KindBackup.Variant(3), fields.Uint[uint64], fields.Nothing)
	summaryCall   = remote.New(peer.KindBackup.Variant(8), (*summaryQuery).layout, fields.Raw)
	// pageCall has the selection selectOnce. See Server.servePage for the response.
	pageCall         = remote.New(peer.KindBackup.Variant(1), (*pageQuery).layout, fields.Raw)
	selectedPageCall = remote.New(peer.KindBackup.Variant(9), (*pageQuery).selectedLayout, fields.Raw)

	// nextStreamCall returns the first stream from an ID on, or nil.
	nextStreamCall = remote.New(peer.KindStreamBackup.Variant(0), (*streamQuery).layout, optionalSpan)
	// chunksCall returns bytes of a stream's concatenated chunks, from the position on.
	chunksCall = remote.New(peer.KindStreamBackup.Variant(1), (*streamQuery).layout, fields.Raw)
	// namesCall returns the stream.Names whose index is the position.
	namesCall = remote.New(peer.KindStreamBackup.Variant(2), (*streamQuery).layout, fields.Raw)
	// verifyCall reports that the chunk at the position is corrupt, so that the server checks its file.
	verifyCall = remote.New(peer.KindStreamBackup.Variant(3), (*streamQuery).layout, fields.Nothing)
)

type captured struct {
	peer.CaptureRef
	transient []mq.GroupID // the in-memory groups to which its handovers go
}

func (r *captured) layout(c *fields.Codec) {
	r.CaptureRef.Layout(c)
	c.ToEnd(&r.transient, fields.Uint)
}

type endsQuery struct {
	fence uint64
	from  mq.QueueID
}

func (q *endsQuery) layout(c *fields.Codec) {
	c.Uint(&q.fence)
	c.Uint(&q.from)
}

type restoredQuery struct {
	queue    mq.QueueID
	sourceID uint64
}

func (q *restoredQuery) layout(c *fields.Codec) {
	c.Uint(&q.queue)
	c.Uint(&q.sourceID)
}

type position struct {
	queue mq.QueueID
	seq   mq.Seq
}

func (p *position) layout(c *fields.Codec) {
	c.Uint(&p.queue)
	c.Uint(&p.seq)
}

type summaryQuery struct{ capture, offset uint64 }

func (q *summaryQuery) layout(c *fields.Codec) { c.Uint(&q.capture, &q.offset) }

type pageQuery struct {
	capture uint64
	from    position
	which   selection
}

func (q *pageQuery) layout(c *fields.Codec) {
	c.Uint(&q.capture)
	q.from.layout(c)
}

func (q *pageQuery) selectedLayout(c *fields.Codec) {
	q.layout(c)
	c.UpTo(selectEntries, &q.which)
}

type streamQuery struct {
	capture  uint64
	stream   mq.QueueID
	position int64
}

func (q *streamQuery) layout(c *fields.Codec) {
	c.Uint(&q.capture)
	c.Uint(&q.stream)
	c.UpTo(math.MaxInt64/2, &q.position)
}

// streamSpan has the offsets of a captured stream.
type streamSpan struct {
	id          mq.QueueID
	first, next uint64
}

func optionalSpan(span **streamSpan, c *fields.Codec) {
	c.Optional(span, func(s *streamSpan, c *fields.Codec) {
		c.Uint(&s.id)
		c.Uint(&s.first, &s.next)
	})
}
