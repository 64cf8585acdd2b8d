package node

import (
	"strings"
	"sync/atomic"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"warren/internal/tuning"
	"warren/mq"
)

func TestTuningLimitsTriggerSnapshots(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		cfg := singleNodeConfig(t, "one")
		cfg.Groups = 1
		cfg.Tuning.Limits = tuning.Limits{MetaSnapshotEntries: 2, QueueSnapshotEntries: 2, MetaTrailingEntries: 1, QueueTrailingEntries: 1}
		n := start(t, cfg).awaitReady()
		ch := n.channel()
		for _, queue := range strings.Fields("a b c d e f g h") {
			declare(t, ch, queue)
			publish(t, ch, queue, queue)
		}
		for g := range mq.GroupID(2) {
			await(t, "the log to be truncated", func() bool {
				s := n.groups.Get(g).Stats()
				return s.Snapshots > 0 && s.LastIndex-s.FirstIndex < 3
			})
		}
		n.stop()
		if got := getBody(t, start(t, cfg).awaitReady().channel(), "a"); got != "a" {
			t.Errorf("got %q after the restart, want a", got)
		}
	})
}

func TestTuningLimitsTriggerPaging(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		cfg := singleNodeConfig(t, "one")
		cfg.Tuning.Limits = tuning.Limits{BodyMemoryBytes: 1, ChunkBytes: 1}
		n := start(t, cfg).awaitReady()
		const count = 30
		publishNumbered(t, n.channel(), "q", count)
		await(t, "a chunk on disk for each message", func() bool { return n.pager.Stats().ChunksOut >= count })
		wantNumberedMessages(t, n.channel(), "q", 0, count-1)
	})
}

func TestBeforeApplyHookBlocksReplay(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		cfg := singleNodeConfig(t, "one")
		cfg.Groups = 1
		n := start(t, cfg).awaitReady()
		ch := n.channel()
		declare(t, ch, "q")
		publish(t, ch, "q", "m")
		n.stop()

		var blocked atomic.Bool
		release := make(chan struct{})
		cfg.Tuning.BeforeApply = func(group uint32) {
			if group == 1 {
				blocked.Store(true)
				select {
				case <-release:
				case <-t.Context().Done():
				}
			}
		}
		n = start(t, cfg)
		await(t, "the hook to block the replay", func() bool { return blocked.Load() && n.broker.View().Queue("/", "q") != nil })
		if bytes := n.broker.Shard(1).BodyBytes(); bytes != 0 {
			t.Errorf("%d bytes of messages were applied while the hook blocks, want 0", bytes)
		}
		close(release)
		if got := getBody(t, n.awaitReady().channel(), "q"); got != "m" {
			t.Errorf("body = %q, want m", got)
		}
	})
}

func TestClockOffsetAffectsExpiryAndDeathTime(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		var offset atomic.Int64
		cfg := singleNodeConfig(t, "one")
		cfg.Tuning.ClockOffset = func() time.Duration { return time.Duration(offset.Load()) }
		ch := start(t, cfg).awaitReady().channel()
		declare(t, ch, "dead")
		args := amqp091.Table{"x-message-ttl": time.Hour.Milliseconds(), "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead"}
		if _, err := ch.QueueDeclare("q", true, false, false, false, args); err != nil {
			t.Fatal(err)
		}
		publish(t, ch, "q", "m")
		offset.Store(int64(2 * time.Hour))
		if _, ok, err := ch.Get("q", true); ok || err != nil {
			t.Fatalf("the message has not expired: %v", err)
		}
		var letter amqp091.Delivery
		await(t, "the dead letter", func() (ok bool) {
			letter, ok, _ = ch.Get("dead", true)
			return ok
		})
		if deathTime := letter.Headers["x-death"].([]any)[0].(amqp091.Table)["time"].(time.Time); time.Until(deathTime) < time.Hour {
			t.Errorf("x-death time = %v, want it to include the offset", deathTime)
		}
	})
}
