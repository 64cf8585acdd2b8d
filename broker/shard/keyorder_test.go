package shard

import (
	"testing"
	"time"

	"warren/internal/simtime"
	"warren/mq/queuearg"
)

func TestKeysAreExaminedInSlices(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		const queues, slice = 3, WithdrawnMax
		const messagesPerQueue = 2 * slice
		log, ids := newFilledLeader(t, queues, messagesPerQueue, 0, args(queuearg.GroupHeader, "key"))
		examined := func(l *leader) (n int) {
			for _, id := range ids {
				next, ok := l.findQueue(id).dispatcher.FirstUnexamined(l.state.Queue(id))
				if !ok {
					next = messagesPerQueue + 1
				}
				n += int(next) - 1
			}
			return n
		}
		log.shard.withLeader(func(l *leader) {
			for _, id := range ids {
				l.markDirty(l.findQueue(id))
			}
			l.dispatch()
			if n := examined(l); n < slice || n > slice+2*queues {
				t.Errorf("%d messages were examined in one step, want about %d", n, slice)
			}
		})
		time.Sleep(time.Millisecond)
		log.shard.withLeader(func(l *leader) {
			if n := examined(l); n != queues*messagesPerQueue {
				t.Errorf("%d messages are examined, want %d", n, queues*messagesPerQueue)
			}
		})
	})
}
