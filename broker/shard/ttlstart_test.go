package shard

import (
	"testing"

	"warren/fsm/queue"
	"warren/internal/simtime"
	"warren/mq"
	"warren/mq/basic"
	"warren/mq/format"
)

// withTTLQueue calls f with a queue whose TTL is one second.
func withTTLQueue(t *testing.T, f func(ex *expiries, q *leaderQueue)) {
	simtime.Test(t, func(t *testing.T) {
		log, ids := newFilledLeader(t, 1, 1, 0, args("x-message-ttl", int32(1000)))
		log.shard.withLeader(func(l *leader) { f(l.expiries, l.findQueue(ids[0])) })
	})
}

func TestExpiryAfterCommit(t *testing.T) {
	commit := commitTimes{proposedMs: 4900, appliedMs: 5000}
	for name, c := range map[string]struct {
		storedMs, wantMs        int64
		fromBackup, staleRecord bool
	}{
		"slow commit":       {storedMs: 5200, wantMs: 6000},
		"negligible commit": {storedMs: 5995, wantMs: 5995},
		"restored message":  {storedMs: 5200, wantMs: 5200, fromBackup: true},
		"unknown policy":    {storedMs: 5200, wantMs: 5300, staleRecord: true},
	} {
		withTTLQueue(t, func(ex *expiries, q *leaderQueue) {
			if c.staleRecord {
				stale := *q.rec
				q.rec = &stale
			}
			ex.startTTL(q, &queue.Enqueued{Seq: 2, ExpiryMs: c.storedMs, FromBackup: c.fromBackup, Content: format.Encode("", "q", basic.Properties{}, nil)}, commit)
			if got := q.expiryOf(2, c.storedMs); got != c.wantMs {
				t.Errorf("%s: expires at %d, want %d", name, got, c.wantMs)
			}
		})
	}
}

func TestExtensionsAreBounded(t *testing.T) {
	withTTLQueue(t, func(ex *expiries, q *leaderQueue) {
		content := format.Encode("", "q", basic.Properties{}, nil)
		for i := range int64(2 * extensionsMax) {
			ex.startTTL(q, &queue.Enqueued{Seq: mq.Seq(i + 1), ExpiryMs: 1, Content: content}, commitTimes{i, i})
		}
		if n := len(q.expiry.extensions); n != extensionsMax || ex.nExtensions != n {
			t.Errorf("%d extensions, counted as %d; want %d", n, ex.nExtensions, extensionsMax)
		}
	})
}
