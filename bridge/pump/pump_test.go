package pump

import (
	"context"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"warren/amqp/wire"
	"warren/bridge"
	"warren/mq"
	"warren/mq/format"
)

func TestAcksOnlyConfirmedPrefix(t *testing.T) {
	withPump(t, Config{}, func(f *fixture) {
		f.warmUp()
		f.deliver("abcd")
		f.expectPublished("abcd")
		f.respond(&wire.BasicAck{DeliveryTag: 5})
		f.respond(&wire.BasicAck{DeliveryTag: 7})
		f.expectSourceEvents()
		f.respond(&wire.BasicAck{DeliveryTag: 4})
		f.expectSourceEvents("ack ..5")
		if p := f.progress(); !p.Running || p.Forwarded != 6 || p.Pending != 1 || !p.Oldest.Equal(time.Now()) || p.Remaining != -1 {
			t.Errorf("progress: %+v", p)
		}
	})
}

func TestWeakAckModesAckEarlyAfterFirstConfirm(t *testing.T) {
	for _, mode := range []AckMode{OnPublish, NoAck} {
		withPump(t, Config{AckMode: mode}, func(f *fixture) {
			f.deliver("a")
			f.expectSourceEvents()
			f.confirm(1)
			f.deliver("b")
			f.expectSourceEvents("ack ..1", "ack ..2")
			f.expectPublished("ab")
		})
	}
}

func TestReturnedMessageStopsPump(t *testing.T) {
	withPump(t, Config{ToQueue: "out"}, func(f *fixture) {
		f.warmUp()
		f.deliver("abc")
		f.confirm(4)
		f.destination.sendContent(&wire.BasicReturn{ReplyCode: mq.NoRoute, RoutingKey: []byte("out")}, newContent("b"))
		f.confirm(6)
		f.expectError(`the queue "out" does not exist`)
		f.expectSourceEvents("ack ..4", "cancel", "requeue ..6", "close")
	})
}

func TestToQueueIsMandatoryAndDropsCC(t *testing.T) {
	withPump(t, Config{ToQueue: "out"}, func(f *fixture) {
		f.deliverContent(newContent("a", mq.Field{Key: "CC", Value: []any{"other"}}), false)
		c := f.destination.takePublished()[0]
		headers := format.Headers(c)
		if len(c.Exchange()) != 0 || string(c.RoutingKey()) != "out" || len(headers) != 1 || headers[0].Key != "x-original-cc" {
			t.Errorf("published %q", c)
		}
		if events := f.destination.takeEvents(); !slices.Equal(events, []string{"mandatory"}) {
			t.Errorf("destination events = %q, want [mandatory]", events)
		}
	})
}

func TestNackRetriedInOrderWithBackoff(t *testing.T) {
	withPump(t, Config{}, func(f *fixture) {
		f.warmUp()
		f.deliver("abc")
		f.expectPublished("abc")
		f.respond(&wire.BasicNack{DeliveryTag: 5})
		f.deliver("d")
		f.respond(&wire.BasicNack{DeliveryTag: 4})
		f.respond(&wire.BasicAck{DeliveryTag: 6})
		f.expectSourceEvents("ack 6")
		<-time.After(backoffMin)
		f.expectPublished("a")
		f.respond(&wire.BasicNack{DeliveryTag: 7})
		<-time.After(backoffMin)
		f.expectPublished("")
		if p := f.progress(); p.Blocked == "" || p.Pending != 3 {
			t.Errorf("progress during the backoff = %+v", p)
		}
		<-time.After(backoffMin)
		f.expectPublished("a")
		f.confirm(8)
		f.expectPublished("bd")
		f.confirm(10)
		f.expectSourceEvents("ack ..4", "ack ..7")
		if p := f.progress(); p.Blocked != "" || p.Pending != 0 || p.Forwarded != 7 {
			t.Errorf("progress after the retry = %+v", p)
		}
	})
}

func TestRejectedMessageRequeuedInEveryMode(t *testing.T) {
	for _, mode := range []AckMode{OnConfirm, OnPublish, NoAck} {
		withPump(t, Config{AckMode: mode}, func(f *fixture) {
			f.deliver("abc")
			f.respond(&wire.ChannelClose{ReplyCode: mq.PreconditionFailed, ReplyText: "message size is too large"})
			f.expectError("the destination refused a message: PRECONDITION_FAILED - message size is too large")
			f.expectPublished("a")
			f.expectSourceEvents("cancel", "requeue ..3", "close")
		})
	}
}

func TestStopWaitsForConfirms(t *testing.T) {
	withPump(t, Config{}, func(f *fixture) {
		f.warmUp()
		f.deliver("abcdef")
		f.cancel()
		<-time.After(stopWait / 2)
		f.confirm(7)
		f.expectError("canceled")
		f.expectPublished("abcd")
		f.expectSourceEvents("ack ..7", "cancel", "requeue ..9", "close")
	})
}

func TestStopAcksConfirmsAfterGap(t *testing.T) {
	withPump(t, Config{}, func(f *fixture) {
		f.warmUp()
		f.deliver("ab")
		f.respond(&wire.BasicAck{DeliveryTag: 5})
		f.cancel()
		f.expectError("canceled")
		f.expectSourceEvents("ack 5", "cancel", "requeue ..4", "close")
	})
}

func TestLostSourceEndsRun(t *testing.T) {
	withPump(t, Config{}, func(f *fixture) {
		f.source.nc.Close()
		f.expectError("source: the server closed the connection")
	})
}

func TestSkippedMessageAckedInOrder(t *testing.T) {
	withPump(t, Config{Transform: func(m *Message) bool { return string(m.Content.Body()) != "b" }}, func(f *fixture) {
		f.deliver("ab")
		f.expectSourceEvents()
		f.confirm(1)
		f.expectPublished("a")
		f.expectSourceEvents("ack ..2")
	})
}

func TestPauseCancelsConsumerAndForwardsReceived(t *testing.T) {
	var active chan bool
	withFixture(t, "", func(c *Config) { active = make(chan bool); c.Active = active }, func(f *fixture) {
		f.expectSourceEvents()
		if !f.progress().Running {
			t.Error("a paused pump is not reported as running")
		}
		active <- true
		f.expectSourceEvents("consume")
		f.deliver("ab")
		active <- false
		f.expectSourceEvents("cancel")
		active <- true
		f.confirm(1)
		f.expectSourceEvents("ack ..1")
		f.confirm(2)
		f.expectPublished("ab")
		f.expectSourceEvents("ack ..2", "consume")
	})
}

func TestLimitRequeuesSurplus(t *testing.T) {
	var remaining atomic.Int64
	checkpoint := func(_ context.Context, n int64) error { remaining.Store(n); return nil }
	withPump(t, Config{Limit: 3, Checkpoint: checkpoint}, func(f *fixture) {
		f.deliver("abcd")
		f.confirm(1)
		<-time.After(tickInterval)
		if p := f.progress(); p.Remaining != 2 || remaining.Load() != 2 {
			t.Errorf("remaining = %d, checkpointed = %d; want 2 and 2", p.Remaining, remaining.Load())
		}
		f.confirm(3)
		f.expectError(bridge.ErrFinished.Error())
		f.expectPublished("abc")
		f.expectSourceEvents("ack ..1", "ack ..3", "cancel", "requeue ..4", "close")
		if n := remaining.Load(); n != 0 {
			t.Errorf("checkpointed remaining count = %d, want 0", n)
		}
	})
}

func TestSlowCheckpointThrottlesPump(t *testing.T) {
	blockForever := func(ctx context.Context, _ int64) error { <-ctx.Done(); return ctx.Err() }
	withPump(t, Config{Prefetch: 1, Limit: 10, Checkpoint: blockForever}, func(f *fixture) {
		for i, body := range "abcd" {
			f.deliver(string(body))
			f.confirm(uint64(i + 1))
		}
		f.expectPublished("abc")
	})
}

func TestUntilEmptyFinishesBeforeLimit(t *testing.T) {
	withPump(t, Config{Limit: 5, UntilEmpty: true}, func(f *fixture) {
		f.source.withLock(func() { f.source.queueLength = 4 })
		<-time.After(time.Minute)
		if p := f.progress(); p.Backlog != 4 || len(f.result) > 0 {
			t.Fatalf("progress = %+v, want a running pump with a backlog of 4", p)
		}
		f.source.withLock(func() { f.source.queueLength = 0 })
		f.expectError(bridge.ErrFinished.Error())
	})
}

func TestRedeliveriesAreInDoubt(t *testing.T) {
	withPump(t, Config{}, func(f *fixture) {
		f.deliverContent(newContent("a"), true)
		f.confirm(1)
		f.deliver("b")
		f.confirm(2)
		if p := f.progress(); p.InDoubt != 1 || p.Once {
			t.Errorf("progress: %+v", p)
		}
	})
}

func TestMemoryBoundedWithoutConfirms(t *testing.T) {
	large := newContent(strings.Repeat("x", 1<<20))
	for _, mode := range []AckMode{OnConfirm, NoAck} {
		withPump(t, Config{AckMode: mode}, func(f *fixture) {
			f.warmUp()
			for range 28 {
				f.deliverContent(large, false)
			}
			<-time.After(time.Minute) // backlog polls must not make the pump read more deliveries
			f.source.withLock(func() {
				if f.source.bytesSent > 25<<20 {
					t.Errorf("%v: the pump has read %d bytes", mode, f.source.bytesSent)
				}
			})
		})
	}
}

func TestCommitResponseReadBehindDeliveries(t *testing.T) {
	extended := mq.Field{Key: "capabilities", Value: mq.Table{{Key: wire.LinkCapability, Value: true}}}
	withFixture(t, "", func(c *Config) { c.Prefetch = 1 }, func(f *fixture) {
		f.deliver("a")
		f.confirm(1)
		f.expectSourceEvents("ack ..1", "commit")
		f.deliver("bc") // exceeds the prefetch, as after a change of the source's leader
		large := newContent(strings.Repeat("x", 1<<20))
		for range 24 {
			f.deliverContent(large, false)
		}
		f.source.send(1, &wire.TxCommitOk{})
		f.expectPublished("ab")
		f.confirm(2)
		f.expectPublished("c")
	}, extended)
}

func TestBlockedDestinationRequeuesBeforeConsumerTimeout(t *testing.T) {
	withPump(t, Config{}, func(f *fixture) {
		f.warmUp()
		f.destination.send(0, &wire.ConnectionBlocked{Reason: "low on disk"})
		f.progress()
		f.deliver("ab")
		if p := f.progress(); p.Blocked != "low on disk" {
			t.Errorf("progress: %+v", p)
		}
		f.expectError("was returned to the source: low on disk")
		f.expectPublished("")
		f.expectSourceEvents("cancel", "requeue ..5", "close")
	})
}

func TestStopsRetryingNearDeliveryLimit(t *testing.T) {
	for version, wantBlocked := range map[string]bool{"4.1.8": true, "4.3.6": false} {
		withFixture(t, version, func(*Config) {}, func(f *fixture) {
			f.deliverContent(newContent("a", mq.Field{Key: "x-delivery-count", Value: int64(deliveryCountMax)}), true)
			f.respond(&wire.ChannelClose{ReplyCode: mq.NotFound, ReplyText: "no exchange 'x'"})
			<-time.After(time.Minute)
			f.expectSourceEvents("cancel", "requeue ..1", "close")
			if blocked := len(f.result) == 0 && strings.Contains(f.progress().Blocked, "no exchange 'x'"); blocked != wantBlocked {
				t.Errorf("%s: blocked until restart = %t", version, blocked)
			}
		})
	}
}
