package arguments

import (
	"slices"
	"strings"
	"testing"

	"warren/fsm/meta"
	"warren/mq"
	"warren/mq/queuearg"
)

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
		"it is exclusive":              {queue: meta.Queue{Exclusive: true}},
		"for MQTT clients":             {queue: meta.Queue{Name: "mqtt-subscription-aqos1"}},
		"x-queue-type is fixed":        {change: mq.QueueChange{Set: tableOf("x-queue-type", "stream")}},
		"x-queue-type needs no change": {change: mq.QueueChange{Set: tableOf("x-queue-type", "quorum")}},
		"x-group-header is fixed":      {meta.Queue{Args: tableOf("x-group-header", "k")}, mq.QueueChange{Unset: []string{"x-group-header"}}},
		"cannot be combined":           {meta.Queue{Args: tableOf("x-group-header", "k")}, mq.QueueChange{Set: tableOf("x-max-priority", int32(3))}},
		"has had no effect so far":     {meta.Queue{Args: tableOf("x-group-header", "k", "x-max-priority", int32(3))}, mq.QueueChange{Unset: []string{"x-max-priority"}}},
		"x-message-ttl must be an integer from 0 to 315360000000": {change: mq.QueueChange{Set: tableOf("x-message-ttl", int32(-1))}},
		"must be durable":               {change: mq.QueueChange{Set: tableOf("x-keep-acknowledged", "1h")}},
		"Did you mean 'x-message-ttl'?": {change: mq.QueueChange{Set: tableOf("message_ttl", 1)}},
		"Did you mean 'x-max-length'?":  {change: mq.QueueChange{Unset: []string{"x-max-lenght"}}},
		"more than once":                {change: mq.QueueChange{Set: tableOf("x-expires", 1), Unset: []string{"x-expires"}}},

		"use --durable": {change: mq.QueueChange{Set: tableOf("durable", true)}},
		"'auto_delete' is not an argument of a queue. It is a flag": {change: mq.QueueChange{Set: tableOf("auto_delete", false)}},
		"'exclusive' is not an argument of a queue. It is a flag":   {change: mq.QueueChange{Unset: []string{"exclusive"}}},
		"so use set_policy": {change: mq.QueueChange{Set: tableOf("federation-upstream", "u")}},

		"x-overflow must be one of drop-head, reject-publish, reject-publish-dlx": {change: mq.QueueChange{Set: tableOf("x-overflow", "reject")}},
		"x-keep-acknowledged must be 0, or a positive duration":                   {change: mq.QueueChange{Set: tableOf("x-keep-acknowledged", "2d")}},
		"x-max-priority must be an integer from 0 to 255":                         {change: mq.QueueChange{Set: tableOf("x-max-priority", int32(256))}},
		"x-max-length must be an integer of at least 0":                           {change: mq.QueueChange{Set: tableOf("x-max-length", "many")}},
		"x-single-active-consumer must be true or false":                          {change: mq.QueueChange{Set: tableOf("x-single-active-consumer", "yes")}},
		"must be a text of at most 255 bytes":                                     {change: mq.QueueChange{Set: tableOf("x-dead-letter-exchange", "", "x-dead-letter-routing-key", int32(1))}},
		"x-max-age applies only to streams":                                       {change: mq.QueueChange{Set: tableOf("x-max-age", "7D")}},
		"x-max-length does not apply to streams":                                  {meta.Queue{Args: tableOf("x-queue-type", "stream")}, mq.QueueChange{Set: tableOf("x-max-length", int32(1))}},
		"x-dead-letter-routing-key needs x-dead-letter-exchange": {
			meta.Queue{Args: tableOf("x-dead-letter-exchange", "", "x-dead-letter-routing-key", "k")},
			mq.QueueChange{Unset: []string{"x-dead-letter-exchange"}},
		},
	} {
		if _, err := ApplyChange(meta.New().View(), &c.queue, c.change); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want an error with %q", err, want)
		}
	}
}

func TestChangeRemovesAnArgumentThatItWouldNotSet(t *testing.T) {
	q := meta.Queue{Args: tableOf("durable", true, "ha-mode", "all")}
	next, err := ApplyChange(meta.New().View(), &q, mq.QueueChange{Unset: []string{"durable", "ha-mode"}})
	if err != nil || len(next.Args) != 0 {
		t.Errorf("got %+v, %v", next, err)
	}
}

func TestChangeKeepsInvalidArgumentOfOlderBuild(t *testing.T) {
	q := meta.Queue{Args: tableOf("x-max-delivery-rate", "fast")}
	next, err := ApplyChange(meta.New().View(), &q, mq.QueueChange{Set: tableOf("x-expires", int32(1000))})
	if err != nil || len(next.Args) != 2 {
		t.Errorf("got %+v, %v", next, err)
	}
}

// Leaders apply what a policy can set whenever a record changes. Any other argument needs code for that, or a reason.
func TestArgumentsWithoutPolicyAreFixedOrAppliedByLeaders(t *testing.T) {
	applied := []string{"x-max-priority", "x-single-active-consumer"}
	for row := range queuearg.All() {
		needsDecision := row.IsArgument() && row.Policy == queuearg.NoPolicy && row.Support == queuearg.Supported || row.Name == queuearg.InitialOffset
		if isFixed := needsDecision && !slices.Contains(applied, row.Name); isFixed != (row.Fixed != "") {
			t.Errorf("%s has the reason %q for being fixed", row.Name, row.Fixed)
		}
	}
}

func TestChangeAcceptsTheMirroringArgumentsOfOldPrograms(t *testing.T) {
	change := mq.QueueChange{Set: tableOf("x-ha-mode", "all"), Unset: []string{"ha-mode"}}
	if _, err := ApplyChange(meta.New().View(), &meta.Queue{}, change); err != nil {
		t.Error(err)
	}
}
