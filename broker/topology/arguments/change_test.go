package arguments

import (
	"slices"
	"strings"
	"testing"

	"warren/fsm/meta"
	"warren/mq"
	"warren/mq/queuearg"
)

func viewAtLevel(level int) *meta.View {
	v, _ := meta.New().View().With(meta.SetLevel(level))
	return v
}

func tableOf(kv ...any) (t mq.Table) {
	for pair := range slices.Chunk(kv, 2) {
		t = append(t, mq.Field{Key: pair[0].(string), Value: pair[1]})
	}
	return t
}

func TestChangeIsRefusedWithItsReason(t *testing.T) {
	for want, c := range map[string]struct {
		queue  meta.Queue
		change mq.QueueChange
	}{
		"it is exclusive":               {queue: meta.Queue{Exclusive: true}},
		"for MQTT clients":              {queue: meta.Queue{Name: "mqtt-subscription-aqos1"}},
		"x-queue-type is fixed":         {change: mq.QueueChange{Set: tableOf("x-queue-type", "quorum")}},
		"x-group-header is fixed":       {meta.Queue{Args: tableOf("x-group-header", "k")}, mq.QueueChange{Unset: []string{"x-group-header"}}},
		"cannot be combined":            {meta.Queue{Args: tableOf("x-group-header", "k")}, mq.QueueChange{Set: tableOf("x-max-priority", int32(3))}},
		"has had no effect so far":      {meta.Queue{Args: tableOf("x-group-header", "k", "x-max-priority", int32(3))}, mq.QueueChange{Unset: []string{"x-max-priority"}}},
		"value_negative":                {change: mq.QueueChange{Set: tableOf("x-message-ttl", int32(-1))}},
		"must be durable":               {change: mq.QueueChange{Set: tableOf("x-keep-acknowledged", "1h")}},
		"Did you mean 'x-message-ttl'?": {change: mq.QueueChange{Set: tableOf("message_ttl", 1)}},
		"Did you mean 'x-max-length'?":  {change: mq.QueueChange{Unset: []string{"x-max-lenght"}}},
		"more than once":                {change: mq.QueueChange{Set: tableOf("x-expires", 1), Unset: []string{"x-expires"}}},
		"routing_key_but_no_dlx_defined": {
			meta.Queue{Args: tableOf("x-dead-letter-exchange", "", "x-dead-letter-routing-key", "k")},
			mq.QueueChange{Unset: []string{"x-dead-letter-exchange"}},
		},
	} {
		if _, err := ApplyChange(viewAtLevel(meta.LevelNewest), &c.queue, c.change); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want an error with %q", err, want)
		}
	}
}

func TestChangeNeedsItsFeatureLevel(t *testing.T) {
	if _, err := ApplyChange(viewAtLevel(meta.LevelQueueChanges-1), &meta.Queue{}, mq.QueueChange{Durable: true}); err == nil {
		t.Error("the change is accepted")
	}
}

func TestChangeKeepsInvalidArgumentOfOlderBuild(t *testing.T) {
	q := meta.Queue{Args: tableOf("x-max-delivery-rate", "fast")}
	next, err := ApplyChange(viewAtLevel(meta.LevelNewest), &q, mq.QueueChange{Set: tableOf("x-expires", int32(1000))})
	if err != nil || len(next.Args) != 2 {
		t.Errorf("got %+v, %v", next, err)
	}
}

// Leaders apply what a policy can set whenever a record changes. Any other argument needs code for that, or a reason.
func TestArgumentsWithoutPolicyAreFixedOrAppliedByLeaders(t *testing.T) {
	applied := []string{"x-max-priority", "x-single-active-consumer"}
	for row := range queuearg.All() {
		needsDecision := row.IsArgument() && row.Policy == queuearg.NoPolicy && row.Support == queuearg.Supported
		if isFixed := needsDecision && !slices.Contains(applied, row.Name); isFixed != (row.Fixed != "") {
			t.Errorf("%s has the reason %q for being fixed", row.Name, row.Fixed)
		}
	}
}
