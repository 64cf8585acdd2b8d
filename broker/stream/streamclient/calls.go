package streamclient

import (
	"warren/broker/peer"
	"warren/broker/stream/streamlog"
	"warren/internal/fields"
	"warren/internal/remote"
	"warren/mq"
)

// The requests of a cursor to any replica of its stream.
var (
	extentCall = newCall(1, (*request).layout, extentLayout)
	seekCall   = newCall(2, (*request).targetLayout, (*found).layout)
	pollCall   = newCall(3, (*request).positionLayout, (*piece).layout) // returns up to pollBytes
	readCall   = newCall(4, (*request).positionLayout, (*piece).layout) // returns up to readBytes
	verifyCall = newCall(5, (*request).positionLayout, fields.Nothing)
)

func newCall[T any](variant byte, layout fields.Layout[request], result fields.Layout[T]) remote.Call[request, response[T]] {
	return remote.New(peer.KindStreamRead.Variant(variant), layout, func(r *response[T], c *fields.Codec) {
		c.UpTo(statusSeek, &r.status)
		if r.status == statusOK {
			result(&r.result, c)
		}
	})
}

type request struct {
	group    mq.GroupID
	stream   mq.QueueID
	target   streamlog.Target
	position streamlog.Position
}

func (r *request) layout(c *fields.Codec) {
	c.Uint(&r.group)
	c.Uint(&r.stream)
}

func (r *request) targetLayout(c *fields.Codec) {
	r.layout(c)
	c.Uint(&r.target.Offset)
	c.Int(&r.target.TimeMs)
}

func (r *request) positionLayout(c *fields.Codec) {
	r.layout(c)
	positionLayout(&r.position, c)
	r.position.Segment.Stream = uint64(r.stream) // r is the call's own copy
}

// positionLayout omits the stream, which the request names.
func positionLayout(pos *streamlog.Position, c *fields.Codec) {
	c.Uint(&pos.Segment.First, &pos.Segment.Term, &pos.Segment.Index)
	c.UpTo(1<<62, &pos.Byte)
}

type status uint8

const (
	statusOK   status = iota
	statusIdle        // errIdle
	statusSeek        // streamlog.ErrSeek
)

type response[T any] struct {
	status status
	result T
}

func extentLayout(e *streamlog.Extent, c *fields.Codec) {
	c.Uint(&e.First, &e.Next)
	c.Int(&e.LastMs)
}

// found is the result of a seek.
type found struct {
	position streamlog.Position
	first    uint64 // the first offset of its chunk
}

func (f *found) layout(c *fields.Codec) {
	positionLayout(&f.position, c)
	c.Uint(&f.first)
}

// piece is the result of a read.
type piece struct {
	remaining uint64 // the bytes that are available after it
	data      []byte
}

func (p *piece) layout(c *fields.Codec) {
	c.Uint(&p.remaining)
	c.Rest(&p.data)
	c.Require(len(p.data) > 0)
}
