package model

import (
	"testing"
	"time"

	"warren/test/sim/stream/ops"
)

func TestOffsetIsEvictedExactlyAtTheLimit(t *testing.T) {
	atSecond := func(n time.Duration) Span {
		return Span{From: n * time.Second, To: n*time.Second + timestampResolution}
	}
	unfinished := Span{From: 2 * time.Second, To: Never}

	for _, c := range []struct {
		others        uint64
		during        Span
		queried       uint64
		hasViolations bool
	}{
		{ops.OffsetsKept - 1, atSecond(2), 7, false},
		{ops.OffsetsKept - 1, atSecond(2), 0, true},
		{ops.OffsetsKept, atSecond(2), 7, true},
		{ops.OffsetsKept, atSecond(2), 0, false},
		{ops.OffsetsKept, atSecond(0), 0, true},
		{ops.OffsetsKept, unfinished, 7, false},
		{ops.OffsetsKept, unfinished, 0, false},
	} {
		h := validHistory()
		h.Numbers = []*Number{
			{atSecond(1), Store, "name", 7},
			{c.during, StoreMany, "many", c.others},
			{atSecond(3), QueryOffset, "name", c.queried},
		}

		if violations := Check(h); len(violations) > 0 != c.hasViolations {
			t.Errorf("%+v: violations = %v", c, violations)
		}
	}
}
