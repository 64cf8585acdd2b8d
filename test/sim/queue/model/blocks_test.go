package model

import (
	"slices"
	"testing"
	"time"

	"warren/test/sim/queue/history"
	"warren/test/sim/queue/ops"
)

func TestBlocks(t *testing.T) {
	const backlogBytes, wait = 10_000, 5 * time.Second

	waits := func(_ *historyBuilder, m *history.Message) { m.To += wait }
	isBlockedFor := func(reason string) func(*historyBuilder, *history.Message) {
		return func(b *historyBuilder, m *history.Message) {
			m.To += wait
			b.Blocks = append(b.Blocks, &history.Block{Connection: b.channel.Connection, Span: m.Span, Reason: reason})
		}
	}

	for name, c := range map[string]struct {
		quota   int
		publish func(*historyBuilder, *history.Message)
		want    []Property
	}{
		"waits at the quota":      {backlogBytes, isBlockedFor("queue 'q' must wait"), nil},
		"waits below the quota":   {2 * backlogBytes, waits, []Property{Progress}},
		"passes below it":         {2 * backlogBytes, func(*historyBuilder, *history.Message) {}, nil},
		"passes above it":         {backlogBytes - 1, func(*historyBuilder, *history.Message) {}, []Property{Obligation}},
		"is refused at the quota": {backlogBytes, func(_ *historyBuilder, m *history.Message) { m.Outcome = history.Unknown }, []Property{Progress}},
		"gets an alarm's reason":  {backlogBytes, isBlockedFor("low on disk"), []Property{Obligation}},
	} {
		t.Run(name, func(t *testing.T) {
			b := newHistoryBuilder()
			b.declare("q", nil)
			b.publish("q").Bytes = backlogBytes
			b.addRequest(ops.Step{Op: ops.SetVHostLimits, MaxBytes: c.quota})
			c.publish(b, b.publish("q"))
			b.get("q", 0, ops.Ack)
			b.get("q", 1, ops.Ack)

			if got := b.violations(); !slices.Equal(got, c.want) {
				t.Errorf("violations = %v, want %v", got, c.want)
			}
		})
	}
}

func TestBlockExcusesNoLoss(t *testing.T) {
	b := newHistoryBuilder()
	b.declareWithDeadLetters()
	b.publish("q")
	b.addRequest(ops.Step{Op: ops.SetVHostLimits, MaxBytes: 1})
	b.get("q", 0, ops.Reject)
	b.getEmpty("dead")

	if got := b.violations(); !slices.Contains(got, Conservation) {
		t.Errorf("violations = %v, want the loss of the dead letter", got)
	}
}

func TestPublishMayWaitForQueueThatIsDeleted(t *testing.T) {
	const backlogBytes = 10_000

	for name, c := range map[string]struct {
		quota int
		want  []Property
	}{
		"at the quota":    {backlogBytes, nil},
		"below the quota": {2 * backlogBytes, []Property{Progress}},
	} {
		t.Run(name, func(t *testing.T) {
			b := newHistoryBuilder()
			b.declare("q", nil)
			b.publish("q").Bytes = backlogBytes
			b.addRequest(ops.Step{Op: ops.SetVHostLimits, MaxBytes: c.quota})

			returned := b.publish("q")
			deletion := b.addRequest(ops.Step{Op: ops.DeleteQueue, Queue: "q"})
			returned.Mandatory, returned.Returned, returned.To = true, true, deletion.To

			if got := b.violations(); !slices.Equal(got, c.want) {
				t.Errorf("violations = %v, want %v", got, c.want)
			}
		})
	}
}
