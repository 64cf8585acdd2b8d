package shard

import (
	"testing"
	"time"

	"warren/internal/simtime"
)

func TestExpiryProceedsInBatches(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		const queues, messagesPerQueue = 48, expiryBatchMax / 16
		log, _ := newFilledLeader(t, queues, messagesPerQueue, time.Now().Add(time.Minute).UnixMilli(), nil)
		s := log.shard
		s.withLeader(func(l *leader) {
			s.nowMs = func() int64 { return time.Now().Add(time.Minute).UnixMilli() }
			l.expiries.markDueQueues()
			l.dispatch()
			if s.stats.Expired != expiryBatchMax {
				t.Errorf("%d messages expired in one step, want %d", s.stats.Expired, expiryBatchMax)
			}
		})
		time.Sleep(time.Millisecond)
		if expired := s.Stats().Expired; expired != queues*messagesPerQueue {
			t.Errorf("%d messages have expired, want %d", expired, queues*messagesPerQueue)
		}
	})
}
