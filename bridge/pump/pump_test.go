package pump

import (
	"context"
	"runtime"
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

// The race detector of Go 1.26 aborts when two threads use the timers of a synctest bubble at once.
func TestMain(m *testing.M) {
	runtime.GOMAXPROCS(1)
	m.Run()
}

func TestAcksOnlyConfirmedPrefix(t *testing.T) {
	withPump(t, Config{}, func(r *fixture) {
		r.warmUp()
		r.deliver("abcd")
		r.expectPublished("abcd")
		r.respond(&wire.BasicAck{DeliveryTag: 5})
		r.respond(&wire.BasicAck{DeliveryTag: 7})
		r.expectSourceEvents()
		r.respond(&wire.BasicAck{DeliveryTag: 4})
		r.expectSourceEvents("ack ..5")
		if p := r.progress(); !p.Running || p.Forwarded != 6 || p.Pending != 1 || !p.Oldest.Equal(time.Now()) || p.Remaining != -1 {
			t.Errorf("progress: %+v", p)
		}
	})
}

func TestWeakAckModesAckEarlyAfterFirstConfirm(t *testing.T) {
	for _, mode := range []AckMode{OnPublish, NoAck} {
		withPump(t, Config{AckMode: mode}, func(r *fixture) {
			r.deliver("a")
			r.expectSourceEvents()
			r.confirm(1)
			r.deliver("b")
			r.expectSourceEvents("ack ..1", "ack ..2")
			r.expectPublished("ab")
		})
	}
}

func TestReturnedMessageStopsPump(t *testing.T) {
	withPump(t, Config{ToQueue: "out"}, func(r *fixture) {
		r.warmUp()
		r.deliver("abc")
		r.confirm(4)
		r.destination.sendContent(&wire.BasicReturn{ReplyCode: mq.NoRoute, RoutingKey: []byte("out")}, newContent("b"))
		r.confirm(6)
		r.expectError(`the queue "out" does not exist`)
		r.expectSourceEvents("ack ..4", "cancel", "requeue ..6", "close")
	})
}

func TestToQueueIsMandatoryAndDropsCC(t *testing.T) {
	withPump(t, Config{ToQueue: "out"}, func(r *fixture) {
		r.deliverContent(newContent("a", mq.Field{Key: "CC", Value: []any{"other"}}), false)
		c := r.destination.takePublished()[0]
		headers := format.Headers(c)
		if len(c.Exchange()) != 0 || string(c.RoutingKey()) != "out" || len(headers) != 1 || headers[0].Key != "x-original-cc" {
			t.Errorf("published %q", c)
		}
		if events := r.destination.takeEvents(); !slices.Equal(events, []string{"mandatory"}) {
			t.Errorf("the destination saw %q", events)
		}
	})
}

func TestNackRetriedInOrderWithBackoff(t *testing.T) {
	withPump(t, Config{}, func(r *fixture) {
		r.warmUp()
		r.deliver("abc")
		r.expectPublished("abc")
		r.respond(&wire.BasicNack{DeliveryTag: 5})
		r.deliver("d")
		r.respond(&wire.BasicNack{DeliveryTag: 4})
		r.respond(&wire.BasicAck{DeliveryTag: 6})
		r.expectSourceEvents("ack 6")
		<-time.After(backoffMin)
		r.expectPublished("a")
		r.respond(&wire.BasicNack{DeliveryTag: 7})
		<-time.After(backoffMin)
		r.expectPublished("")
		if p := r.progress(); p.Blocked == "" || p.Pending != 3 {
			t.Errorf("while refused: %+v", p)
		}
		<-time.After(backoffMin)
		r.expectPublished("a")
		r.confirm(8)
		r.expectPublished("bd")
		r.confirm(10)
		r.expectSourceEvents("ack ..4", "ack ..7")
		if p := r.progress(); p.Blocked != "" || p.Pending != 0 || p.Forwarded != 7 {
			t.Errorf("afterwards: %+v", p)
		}
	})
}

func TestRejectedMessageRequeuedInEveryMode(t *testing.T) {
	for _, mode := range []AckMode{OnConfirm, OnPublish, NoAck} {
		withPump(t, Config{AckMode: mode}, func(r *fixture) {
			r.deliver("abc")
			r.respond(&wire.ChannelClose{ReplyCode: mq.PreconditionFailed, ReplyText: "message size is too large"})
			r.expectError("the destination refused a message: PRECONDITION_FAILED - message size is too large")
			r.expectPublished("a")
			r.expectSourceEvents("cancel", "requeue ..3", "close")
		})
	}
}

func TestStopWaitsForConfirms(t *testing.T) {
	withPump(t, Config{}, func(r *fixture) {
		r.warmUp()
		r.deliver("abcdef")
		r.cancel()
		<-time.After(stopWait / 2)
		r.confirm(7)
		r.expectError("canceled")
		r.expectPublished("abcd")
		r.expectSourceEvents("ack ..7", "cancel", "requeue ..9", "close")
	})
}

func TestStopAcksConfirmsAfterGap(t *testing.T) {
	withPump(t, Config{}, func(r *fixture) {
		r.warmUp()
		r.deliver("ab")
		r.respond(&wire.BasicAck{DeliveryTag: 5})
		r.cancel()
		r.expectError("canceled")
		r.expectSourceEvents("ack 5", "cancel", "requeue ..4", "close")
	})
}

func TestLostSourceEndsRun(t *testing.T) {
	withPump(t, Config{}, func(r *fixture) {
		r.source.nc.Close()
		r.expectError("source: the server closed the connection")
	})
}

func TestSkippedMessageAckedInOrder(t *testing.T) {
	withPump(t, Config{Transform: func(m *Message) bool { return string(m.Content.Body()) != "b" }}, func(r *fixture) {
		r.deliver("ab")
		r.expectSourceEvents()
		r.confirm(1)
		r.expectPublished("a")
		r.expectSourceEvents("ack ..2")
	})
}

func TestPauseCancelsConsumerAndForwardsReceived(t *testing.T) {
	var active chan bool
	withFixture(t, "", func(c *Config) { active = make(chan bool); c.Active = active }, func(r *fixture) {
		r.expectSourceEvents()
		if !r.progress().Running {
			t.Error("a paused pump is not reported as running")
		}
		active <- true
		r.expectSourceEvents("consume")
		r.deliver("ab")
		active <- false
		r.expectSourceEvents("cancel")
		active <- true
		r.confirm(1)
		r.expectSourceEvents("ack ..1")
		r.confirm(2)
		r.expectPublished("ab")
		r.expectSourceEvents("ack ..2", "consume")
	})
}

func TestLimitRequeuesSurplus(t *testing.T) {
	var remaining atomic.Int64
	checkpoint := func(_ context.Context, n int64) error { remaining.Store(n); return nil }
	withPump(t, Config{Limit: 3, Checkpoint: checkpoint}, func(r *fixture) {
		r.deliver("abcd")
		r.confirm(1)
		<-time.After(tickInterval)
		if p := r.progress(); p.Remaining != 2 || remaining.Load() != 2 {
			t.Errorf("%d remain, and %d are stored", p.Remaining, remaining.Load())
		}
		r.confirm(3)
		r.expectError(bridge.ErrFinished.Error())
		r.expectPublished("abc")
		r.expectSourceEvents("ack ..1", "ack ..3", "cancel", "requeue ..4", "close")
		if n := remaining.Load(); n != 0 {
			t.Errorf("%d are stored", n)
		}
	})
}

func TestSlowCheckpointThrottlesPump(t *testing.T) {
	blockForever := func(ctx context.Context, _ int64) error { <-ctx.Done(); return ctx.Err() }
	withPump(t, Config{Prefetch: 1, Limit: 10, Checkpoint: blockForever}, func(r *fixture) {
		for i, body := range "abcd" {
			r.deliver(string(body))
			r.confirm(uint64(i + 1))
		}
		r.expectPublished("abc")
	})
}

func TestUntilEmptyFinishesBeforeLimit(t *testing.T) {
	withPump(t, Config{Limit: 5, UntilEmpty: true}, func(r *fixture) {
		r.source.withLock(func() { r.source.queueLength = 4 })
		<-time.After(time.Minute)
		if p := r.progress(); p.Backlog != 4 || len(r.result) > 0 {
			t.Fatalf("with a backlog: %+v", p)
		}
		r.source.withLock(func() { r.source.queueLength = 0 })
		r.expectError(bridge.ErrFinished.Error())
	})
}

func TestRedeliveriesAreInDoubt(t *testing.T) {
	withPump(t, Config{}, func(r *fixture) {
		r.deliverContent(newContent("a"), true)
		r.confirm(1)
		r.deliver("b")
		r.confirm(2)
		if p := r.progress(); p.InDoubt != 1 || p.Once {
			t.Errorf("progress: %+v", p)
		}
	})
}

func TestMemoryBoundedWithoutConfirms(t *testing.T) {
	large := newContent(strings.Repeat("x", 1<<20))
	for _, mode := range []AckMode{OnConfirm, NoAck} {
		withPump(t, Config{AckMode: mode}, func(r *fixture) {
			r.warmUp()
			for range 28 {
				r.deliverContent(large, false)
			}
			<-time.After(time.Minute) // backlog polls must not make the pump read more deliveries
			r.source.withLock(func() {
				if r.source.bytesSent > 25<<20 {
					t.Errorf("%v: the pump has read %d bytes", mode, r.source.bytesSent)
				}
			})
		})
	}
}

func TestCommitResponseReadBehindDeliveries(t *testing.T) {
	extended := mq.Field{Key: "capabilities", Value: mq.Table{{Key: wire.LinkCapability, Value: true}}}
	withFixture(t, "", func(c *Config) { c.Prefetch = 1 }, func(r *fixture) {
		r.deliver("a")
		r.confirm(1)
		r.expectSourceEvents("ack ..1", "commit")
		r.deliver("bc") // exceeds the prefetch, as after a change of the source's leader
		large := newContent(strings.Repeat("x", 1<<20))
		for range 24 {
			r.deliverContent(large, false)
		}
		r.source.send(1, &wire.TxCommitOk{})
		r.expectPublished("ab")
		r.confirm(2)
		r.expectPublished("c")
	}, extended)
}

func TestBlockedDestinationRequeuesBeforeConsumerTimeout(t *testing.T) {
	withPump(t, Config{}, func(r *fixture) {
		r.warmUp()
		r.destination.send(0, &wire.ConnectionBlocked{Reason: "low on disk"})
		r.progress()
		r.deliver("ab")
		if p := r.progress(); p.Blocked != "low on disk" {
			t.Errorf("progress: %+v", p)
		}
		r.expectError("was returned to the source: low on disk")
		r.expectPublished("")
		r.expectSourceEvents("cancel", "requeue ..5", "close")
	})
}

func TestStopsRetryingNearDeliveryLimit(t *testing.T) {
	for version, wantBlocked := range map[string]bool{"4.1.8": true, "4.3.6": false} {
		withFixture(t, version, func(*Config) {}, func(r *fixture) {
			r.deliverContent(newContent("a", mq.Field{Key: "x-delivery-count", Value: int64(deliveryCountMax)}), true)
			r.respond(&wire.ChannelClose{ReplyCode: mq.NotFound, ReplyText: "no exchange 'x'"})
			<-time.After(time.Minute)
			r.expectSourceEvents("cancel", "requeue ..1", "close")
			if blocked := len(r.result) == 0 && strings.Contains(r.progress().Blocked, "no exchange 'x'"); blocked != wantBlocked {
				t.Errorf("%s: parked is %t", version, blocked)
			}
		})
	}
}
