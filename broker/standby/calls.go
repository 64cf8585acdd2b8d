package standby

import (
	"warren/broker/peer"
	"warren/fsm/queue"
	"warren/internal/fields"
	"warren/internal/remote"
)

// The requests within a primary. The first three go to a group's leader.
var (
	probeCall   = remote.New(peer.KindStandby.Variant(0), (*Cursor).layout, (*probed).layout)
	captureCall = remote.New(peer.KindStandby.Variant(1), (*captureQuery).layout, (*captured).layout)
	// sizeCall returns the size of the group's messages. A standby sends it too.
	sizeCall = remote.New(peer.KindStandby.Variant(7), fields.Nothing, fields.Int[int64])

	// resumeCall ends the pause of a capture, and fails unless that has lasted.
	resumeCall = remote.New(peer.KindStandby.Variant(2), fields.Uint[uint64], fields.Nothing)
	// imagesCall and messagesCall begin a read of a capture, and return its estimated size. The end of the messages
	// releases the capture.
	imagesCall   = remote.New(peer.KindStandby.Variant(3), fields.Uint[uint64], fields.Int[int64])
	messagesCall = remote.New(peer.KindStandby.Variant(4), (*messagesQuery).layout, fields.Int[int64])
	// pageCall continues the read. An empty response ends it.
	pageCall = remote.New(peer.KindStandby.Variant(5), (*pageQuery).layout, fields.Raw)

	// drainCall responds when the node's clients have ended.
	drainCall = remote.New(peer.KindStandby.Variant(6), fields.Nothing, fields.Nothing)
)

// CallMirror commits a step in a shard of a standby, and returns the messages that the shard lacks, if asked.
var CallMirror = remote.New(peer.KindMirror, (*Mirror).layout, wantsLayout)

// Mirror is the request of CallMirror.
type Mirror struct {
	ListsWants bool
	Step       queue.MirrorStep
}

func (m *Mirror) layout(c *fields.Codec) {
	c.Bool(&m.ListsWants)
	m.Step.Layout(c)
}

func wantsLayout(wants *[]queue.Want, c *fields.Codec) {
	c.ToEnd(wants, func(w *queue.Want, c *fields.Codec) {
		c.Uint(&w.Queue)
		c.Uint(&w.From)
	})
}

type probed struct {
	changed bool
	bytes   int64 // of the group's messages
}

func (r *probed) layout(c *fields.Codec) {
	c.Bool(&r.changed)
	c.Int(&r.bytes)
}

type captureQuery struct {
	since   Cursor
	pauseMs int64
	standby string
}

func (q *captureQuery) layout(c *fields.Codec) {
	q.since.layout(c)
	c.UpTo(pauseTimeoutMax.Milliseconds(), &q.pauseMs)
	c.Text(&q.standby)
}

type captured struct {
	peer.CaptureRef
	cursor    Cursor
	changed   bool
	viewIndex uint64
}

func (r *captured) layout(c *fields.Codec) {
	r.CaptureRef.Layout(c)
	r.cursor.layout(c)
	c.Bool(&r.changed)
	c.Uint(&r.viewIndex)
}

type messagesQuery struct {
	capture uint64
	wants   []queue.Want
}

func (q *messagesQuery) layout(c *fields.Codec) {
	c.Uint(&q.capture)
	wantsLayout(&q.wants, c)
}

type pageQuery struct{ capture, offset uint64 }

func (q *pageQuery) layout(c *fields.Codec) { c.Uint(&q.capture, &q.offset) }
