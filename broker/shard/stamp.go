package shard

import (
	"math"
	"math/rand/v2"

	"warren/fsm/meta"
	"warren/mq"
)

// drawStamp returns a function that gives a new leader's stamp, or 0 while some node cannot apply it.
func (c *core) drawStamp() func() uint32 {
	stamp := 1 + rand.Uint32N(math.MaxUint32)
	supported := c.state.HasStamps() // the View may be behind after a start
	return func() uint32 {
		supported = supported || c.host.View().Level() >= meta.LevelRecovery
		if !supported || c.streams != nil {
			return 0
		}
		return stamp
	}
}

// stampOf returns the stamp of a live message. Only a cluster whose nodes can all read stamps has any, so a
// frame may carry one without a check of the feature level.
func (c *core) stampOf(q *leaderQueue, seq mq.Seq) uint32 {
	return c.state.Queue(q.id).Stamps().Of(seq)
}
