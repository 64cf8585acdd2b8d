package shard

import (
	"math"
	"math/rand/v2"

	"warren/mq"
)

// drawStamp returns a new leader's stamp, or 0 for a group of streams.
func (c *core) drawStamp() uint32 {
	if c.streams != nil {
		return 0
	}
	return 1 + rand.Uint32N(math.MaxUint32)
}

// stampOf returns the stamp of a live message.
func (c *core) stampOf(q *leaderQueue, seq mq.Seq) uint32 {
	return c.state.Queue(q.id).Stamps().Of(seq)
}
