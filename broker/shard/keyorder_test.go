package shard

import (
	"testing"
	"time"

	"warren/broker/dispatch"
	"warren/internal/simtime"
	"warren/mq/queuearg"
)

func TestLookAheadProceedsInSlices(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		const queues, slice = 3, WithdrawnMax
		const messagesPerQueue = 2 * slice
		log, ids := newFilledLeader(t, queues, messagesPerQueue, 0, args(queuearg.GroupHeader, "key"))
		examined := func(l *leader) (n int) {
			for _, id := range ids {
				n += l.findQueue(id).dispatcher.Window().Len()
			}
			return n
		}
		log.shard.withLeader(func(l *leader) {
			for _, id := range ids {
				q, st := l.findQueue(id), l.state.Queue(id)
				l.keyOrders.lookAhead(q, st)
				holder := dispatch.Key{Incarnation: 1, Consumer: 1}
				q.dispatcher.Take(st, 1, holder, false) // the others wait for this message
				if err := q.dispatcher.Attach(dispatch.Consumer{Key: holder}); err != nil {
					t.Fatal(err)
				}
				l.markDirty(q)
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
