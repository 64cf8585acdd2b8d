package arguments

import (
	"math"
	"testing"

	"warren/fsm/meta"
	"warren/mq"
	"warren/mq/queuearg"
)

func TestDeliveryLimit(t *testing.T) {
	for _, c := range []struct {
		name string
		args mq.Table
		want int64
	}{
		{"explicit", args("x-delivery-limit", int32(5)), 5},
		{"zero", args("x-delivery-limit", int64(0)), 0},
		{"quorum", args("x-queue-type", "quorum"), 20},
		{"quorum explicit", args("x-queue-type", "quorum", "x-delivery-limit", int16(7)), 7},
		{"quorum unlimited", args("x-queue-type", "quorum", "x-delivery-limit", int32(-1)), -1},
		{"classic", args("x-queue-type", "classic"), -1},
		{"no arguments", nil, -1},
	} {
		if got := RulesOf(&meta.Queue{Args: c.args}).DeliveryLimit; got != c.want {
			t.Errorf("%s: limit %d, want %d", c.name, got, c.want)
		}
	}
}

func TestRetryDelayGrowsWithFailures(t *testing.T) {
	for _, c := range []struct {
		minMs, maxMs int64
		failed       uint32
		want         int64
	}{
		{100, 1000, 0, 100}, {100, 1000, 1, 100}, {100, 1000, 3, 300}, {100, 1000, 11, 1000},
		{100, -1, 7, 100}, {100, 0, 7, 100}, {100, 30, 1, 30}, {100, 100, 2, 100},
		{1, math.MaxInt64, math.MaxUint32, math.MaxUint32}, {math.MaxInt64, math.MaxInt64, 9, queuearg.DurationMsMax},
		{math.MaxInt64, 5, 9, 5}, {0, 1000, 1, 0}, {-5, 1000, 1, 0},
	} {
		a := args(RetryType, "all", RetryMin, c.minMs, RetryMax, c.maxMs)
		if c.minMs < 0 {
			a = args(RetryType, "all", RetryMax, c.maxMs)
		} else if c.maxMs < 0 {
			a = args(RetryType, "all", RetryMin, c.minMs)
		}
		r := RulesOf(&meta.Queue{Args: a}).Retry
		if got := r.DelayMs(Attempt{HasFailed: true, Failures: c.failed}, 0); got != c.want {
			t.Errorf("%+v: DelayMs = %d", c, got)
		}
	}
}

func TestConsumerTimeoutPrecedence(t *testing.T) {
	queue := func(args mq.Table) *meta.Queue { return &meta.Queue{Args: args} }
	for _, c := range []struct {
		consumer, queue mq.Table
		want            uint64
	}{
		{nil, args("x-queue-type", "quorum"), 7000}, {nil, nil, 0}, {nil, args(ConsumerTimeoutArg, int32(0)), 0}, {nil, args(ConsumerTimeoutArg, int32(6000)), 6000},
		{args(ConsumerTimeoutArg, int32(5000)), args(ConsumerTimeoutArg, int32(6000)), 5000}, {args(ConsumerTimeoutArg, int32(5000)), nil, 5000},
	} {
		if got, err := ConsumerTimeout(&mq.ConsumeSpec{Args: c.consumer}, queue(c.queue), 7000); got != c.want || err != nil {
			t.Errorf("consumer %v, queue %v: %d, %v; want %d", c.consumer, c.queue, got, err, c.want)
		}
	}
}
