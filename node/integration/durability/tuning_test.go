package durability

import (
	"strings"
	"sync/atomic"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"warren/internal/tuning"
	"warren/mq"
	"warren/node/nodetest"
)

func TestTuningLimitsTriggerSnapshots(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		cfg := nodetest.SingleNodeConfig(t, "one")
		cfg.Groups = 1
		cfg.Tuning.Limits = tuning.Limits{MetaSnapshotEntries: 2, QueueSnapshotEntries: 2, MetaTrailingEntries: 1, QueueTrailingEntries: 1}
		n := nodetest.Start(t, cfg).AwaitReady()
		ch := n.Channel()
		for _, queue := range strings.Fields("a b c d e f g h") {
			nodetest.Declare(t, ch, queue)
			nodetest.Publish(t, ch, queue, queue)
		}
		for g := range mq.GroupID(2) {
			nodetest.Await(t, "the log to be truncated", func() bool {
				s := n.Groups.Get(g).Stats()
				return s.Snapshots > 0 && s.LastIndex-s.FirstIndex < 3
			})
		}
		n.Stop()
		if got := nodetest.GetBody(t, nodetest.Start(t, cfg).AwaitReady().Channel(), "a"); got != "a" {
			t.Errorf("got %q after the restart, want a", got)
		}
	})
}

func TestTuningLimitsTriggerPaging(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		cfg := nodetest.SingleNodeConfig(t, "one")
		cfg.Tuning.Limits = tuning.Limits{BodyMemoryBytes: 1, ChunkBytes: 1}
		n := nodetest.Start(t, cfg).AwaitReady()
		const count = 30
		publishNumbered(t, n.Channel(), "q", count)
		nodetest.Await(t, "a chunk on disk for each message", func() bool { return n.Pager.Stats().ChunksOut >= count })
		wantNumberedMessages(t, n.Channel(), "q", 0, count-1)
	})
}

func TestBeforeApplyHookBlocksReplay(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		cfg := nodetest.SingleNodeConfig(t, "one")
		cfg.Groups = 1
		n := nodetest.Start(t, cfg).AwaitReady()
		ch := n.Channel()
		nodetest.Declare(t, ch, "q")
		nodetest.Publish(t, ch, "q", "m")
		n.Stop()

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
		n = nodetest.Start(t, cfg)
		nodetest.Await(t, "the hook to block the replay", func() bool { return blocked.Load() && n.Broker.View().Queue("/", "q") != nil })
		if bytes := n.Broker.Shard(1).BodyBytes(); bytes != 0 {
			t.Errorf("%d bytes of messages were applied while the hook blocks, want 0", bytes)
		}
		close(release)
		if got := nodetest.GetBody(t, n.AwaitReady().Channel(), "q"); got != "m" {
			t.Errorf("body = %q, want m", got)
		}
	})
}

func TestClockOffsetAffectsExpiryAndDeathTime(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		var offset atomic.Int64
		cfg := nodetest.SingleNodeConfig(t, "one")
		cfg.Tuning.ClockOffset = func() time.Duration { return time.Duration(offset.Load()) }
		ch := nodetest.Start(t, cfg).AwaitReady().Channel()
		nodetest.Declare(t, ch, "dead")
		args := amqp091.Table{"x-message-ttl": time.Hour.Milliseconds(), "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead"}
		if _, err := ch.QueueDeclare("q", true, false, false, false, args); err != nil {
			t.Fatal(err)
		}
		nodetest.Publish(t, ch, "q", "m")
		offset.Store(int64(2 * time.Hour))
		if _, ok, err := ch.Get("q", true); ok || err != nil {
			t.Fatalf("the message has not expired: %v", err)
		}
		var letter amqp091.Delivery
		nodetest.Await(t, "the dead letter", func() (ok bool) {
			letter, ok, _ = ch.Get("dead", true)
			return ok
		})
		if deathTime := letter.Headers["x-death"].([]any)[0].(amqp091.Table)["time"].(time.Time); time.Until(deathTime) < time.Hour {
			t.Errorf("x-death time = %v, want it to include the offset", deathTime)
		}
	})
}
