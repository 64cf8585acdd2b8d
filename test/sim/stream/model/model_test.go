package model

import (
	"slices"
	"testing"
	"time"

	"warren/test/sim/stream/ops"
)

// validHistory returns a history in which message i is published in second i, and one reader gets all five.
func validHistory() *History {
	r := &Reading{Span: Span{From: 10 * time.Second, To: 11 * time.Second}, Step: ops.Step{Start: ops.First}, EndedAt: Never}
	h := &History{Readings: []*Reading{r}, Complete: true}
	for i := range 5 {
		at := time.Duration(i) * time.Second
		h.Messages = append(h.Messages, &Message{Span: Span{From: at, To: at + timestampResolution}, ID: i, Publisher: i, Route: ops.Native})
		r.Deliveries = append(r.Deliveries, Delivery{At: r.To, Offset: i, ID: i})
	}
	return h
}

// withDeliveries returns a function that sets the IDs of the messages that the reader receives, starting at offset 0.
// The ID -2 makes the reader skip an offset.
func withDeliveries(ids ...int) func(*History) {
	return func(h *History) {
		r := h.Readings[0]
		r.Deliveries = nil
		for offset, id := range ids {
			if id != -2 {
				r.Deliveries = append(r.Deliveries, Delivery{At: r.To, Offset: offset, ID: id})
			}
		}
	}
}

func TestCheck(t *testing.T) {
	type changes = []func(*History)
	trimmed, atSecond := withDeliveries(-2, -2, 2, 3, 4), func(n time.Duration) Span {
		return Span{From: n * time.Second, To: n*time.Second + timestampResolution}
	}
	withPolicy := func(at time.Duration, r ops.Retention) func(*History) {
		return func(h *History) { h.Policies = append(h.Policies, &Policy{atSecond(at), r}) }
	}
	withNumber := func(at time.Duration, op NumberOp, value uint64) func(*History) {
		return func(h *History) { h.Numbers = append(h.Numbers, &Number{atSecond(at), op, "name", value}) }
	}
	withStart := func(s ops.Start) func(*History) {
		return func(h *History) { h.Readings[0].Step.Start = s }
	}
	withSecondReader := func(h *History) { h.Readings = append(h.Readings, validHistory().Readings...) }
	// withRestore makes the reader read a stream that was restored from a backup with all five messages.
	withRestore := func(abandoned bool) func(*History) {
		return func(h *History) {
			original, backup := validHistory().Readings[0], atSecond(6)
			original.Span = atSecond(5)
			h.Readings, h.Breaks = append(h.Readings, original), []*Break{{Span: atSecond(7), Backup: &backup, Abandoned: abandoned}}
			h.Messages[4].Reference, h.Messages[4].Sequence = "name", 5
		}
	}
	// withActiveConsumer adds two consumers of partition 1, and makes the one at the given index active.
	withActiveConsumer := func(active int) func(*History) {
		return func(h *History) {
			h.Program.Partition = 1
			for at := range time.Duration(2) {
				h.Members = append(h.Members, &Reading{Span: atSecond(at), Step: ops.Step{Start: ops.Active, Name: "group", Super: true}, EndedAt: 9 * time.Second})
			}
			h.Readings = append(h.Readings, h.Members[active])
		}
	}
	// withRequeue makes the reader requeue offset 1, and get it again after each of the given numbers of deliveries.
	withRequeue := func(start ops.Start, after ...int) changes {
		return changes{func(h *History) {
			r := h.Readings[0]
			r.Step.Start, r.Step.Credit, r.Deliveries[1].Requeued = start, 2, true
			for _, n := range after {
				r.Redeliveries = append(r.Redeliveries, Redelivery{r.Deliveries[1], n})
			}
		}}
	}
	for name, c := range map[string]struct {
		changes
		want string
	}{
		"correct":                               {nil, ""},
		"lost":                                  {changes{withDeliveries(0, 1, 3, 4)}, Conservation},
		"last message lost":                     {changes{withDeliveries(0, 1, 2, 3)}, Conservation},
		"unconfirmed and lost":                  {changes{withDeliveries(0, 1, 3, 4), func(h *History) { h.Messages[2].To = Never }}, ""},
		"stored twice":                          {changes{withDeliveries(0, 1, 2, 3, 4, 4)}, Uniqueness},
		"swapped":                               {changes{withDeliveries(0, 2, 1, 3, 4)}, Order},
		"corrupt":                               {changes{withDeliveries(0, 1, -1, 3, 4)}, Origin},
		"readers disagree":                      {changes{withDeliveries(0, 1, 2, 4), withSecondReader}, Offsets},
		"gap":                                   {changes{withDeliveries(0, 1, -2, 3, 4)}, Skip},
		"trimmed without retention":             {changes{trimmed}, Skip},
		"trimmed after the age limit":           {changes{trimmed, withPolicy(0, ops.Retention{Seconds: 5})}, ""},
		"trimmed before the age limit":          {changes{trimmed, withPolicy(0, ops.Retention{Seconds: 60})}, Skip},
		"trimmed below the size limit":          {changes{trimmed, withPolicy(0, ops.Retention{Bytes: 1e6})}, Skip},
		"trimmed after the policy was cleared":  {changes{trimmed, withPolicy(-2, ops.Retention{Bytes: 1}), withPolicy(-1, ops.Retention{})}, Skip},
		"reader at Next starts too early":       {changes{withStart(ops.Next)}, Offsets},
		"reader at Last starts too early":       {changes{withStart(ops.Last)}, Offsets},
		"tracked reader skips messages":         {changes{trimmed, withStart(ops.Tracked)}, Skip},
		"requeue without tracking":              {withRequeue(ops.First), ""},
		"redelivery without tracking":           {withRequeue(ops.First, 3), Requeue},
		"redelivery":                            {withRequeue(ops.Tracked, 3), ""},
		"no redelivery":                         {withRequeue(ops.Tracked), Requeue},
		"late redelivery":                       {withRequeue(ops.Tracked, 4), Requeue},
		"two redeliveries":                      {withRequeue(ops.Tracked, 2, 3), Requeue},
		"stale offset":                          {changes{withNumber(1, Store, 7), withNumber(2, Store, 8), withNumber(3, QueryOffset, 7)}, Numbers},
		"stale sequence":                        {changes{withNumber(3, QuerySequence, 0), func(h *History) { h.Messages[1].Reference, h.Messages[1].Sequence = "name", 2 }}, Numbers},
		"reset":                                 {changes{withNumber(1, Store, 7), withNumber(2, Reset, 0), withNumber(3, QueryOffset, 0)}, ""},
		"reset is lost":                         {changes{withNumber(1, Store, 7), withNumber(2, Reset, 0), withNumber(3, QueryOffset, 7)}, Numbers},
		"partial restore":                       {changes{withDeliveries(0, 1), withRestore(false)}, Conservation},
		"abandoned restore":                     {changes{withDeliveries(0, 1), withRestore(true), withNumber(8, QuerySequence, 0)}, ""},
		"sequence covers an unrestored message": {changes{withDeliveries(0, 1), withRestore(true), withNumber(8, QuerySequence, 5)}, Numbers},
		"expected consumer is active":           {changes{withActiveConsumer(1)}, ""},
		"wrong consumer is active":              {changes{withActiveConsumer(0)}, Active},
		"message survives stream deletion":      {changes{func(h *History) { h.Breaks = []*Break{{Span: atSecond(6)}} }}, Origin},
		"failure without fault":                 {changes{func(h *History) { h.Failures = []Failure{{Span: atSecond(6)}} }}, Progress},
	} {
		h := validHistory()
		for _, change := range c.changes {
			change(h)
		}
		violations := Check(h)
		if c.want == "" && len(violations) > 0 || c.want != "" && !slices.ContainsFunc(violations, func(v Violation) bool { return v.Property == c.want }) {
			t.Errorf("%s: violations = %v, want property %q", name, violations, c.want)
		}
	}
}
