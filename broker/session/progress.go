package session

import (
	"slices"

	"warren/broker/peer"
	"warren/fsm/meta"
	"warren/mq"
)

// reportProgress restarts the timeouts of deliveries. If a frame is lost with its leader, the next resume has their new ages.
func (t *tracker) reportProgress(held []mq.Held) {
	seqsByHolder := map[mq.Held][]mq.Seq{}
	for _, h := range held {
		holder := mq.Held{Consumer: h.Consumer, Group: h.Group, Queue: h.Queue}
		seqsByHolder[holder] = append(seqsByHolder[holder], h.Seq)
	}

	t.resumeMu.RLock()
	defer t.resumeMu.RUnlock()
	for h, seqs := range seqsByHolder {
		if c := t.consumers.get(h.Consumer); c != nil {
			c.restartTimeouts(seqs)
			h.Group = c.group() // the queue may have moved
		}
		t.sendProgress(h, seqs)
	}
}

func (t *tracker) sendProgress(h mq.Held, seqs []mq.Seq) {
	holder, leader, hasLeader := t.findHolder(h.Group, h.Queue, h.Consumer)
	if !hasLeader || h.Group.Streams() || t.meta.View().Level() < meta.LevelProgress {
		return
	}

	for part := range slices.Chunk(seqs, maxReturnsPerFrame) {
		frame := peer.Progress{Holder: holder, Seqs: part}
		t.peers.Send(leader, peer.NewFrame(peer.FrameProgress, h.Group, frame.Layout))
	}
}

func (c *consumer) restartTimeouts(seqs []mq.Seq) {
	c.mu.Lock()
	defer c.mu.Unlock()

	for _, seq := range seqs {
		if _, hasTimeout := c.timeouts.arrivals.Get(seq); hasTimeout {
			c.timeouts.recordArrival(seq)
		}
	}
}
