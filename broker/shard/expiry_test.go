package shard

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestExpiryOfManyQueuesProceedsInSlices(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const queues, each = 48, dueAtOnce / 16
		log, _ := newFilledLeader(t, queues, each, time.Now().Add(time.Minute).UnixMilli(), nil)
		s := log.shard
		s.withLeader(func(l *leader) {
			s.nowMs = func() int64 { return time.Now().Add(time.Minute).UnixMilli() }
			if l.expiries.touchDue(); s.stats.Expired != dueAtOnce {
				t.Errorf("%d messages expired in one step, want %d", s.stats.Expired, dueAtOnce)
			}
		})
		<-time.After(time.Millisecond)
		if expired := s.Stats().Expired; expired != queues*each {
			t.Errorf("%d messages have expired, want %d", expired, queues*each)
		}
	})
}
