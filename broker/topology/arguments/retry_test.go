package arguments

import (
	"math"
	"testing"

	"warren/fsm/meta"
	"warren/mq/queuearg"
)

func TestBackoff(t *testing.T) {
	for name, c := range map[string]struct {
		args              []any
		returns           uint32
		shortest, longest int64
	}{
		"the first retry":     {[]any{RetryMultiplier, int32(2)}, 1, 1000, 1000},
		"the fourth retry":    {[]any{RetryMultiplier, int32(3)}, 4, 27_000, 27_000},
		"a multiplier of 1":   {[]any{RetryMultiplier, int32(1), RetryMax, int32(9000)}, 4, 1000, 1000},
		"at the limit":        {[]any{RetryMultiplier, int32(2), RetryMax, int32(5000)}, 4, 5000, 5000},
		"without a limit":     {[]any{RetryMultiplier, int32(2)}, math.MaxUint32, queuearg.DurationMsMax, queuearg.DurationMsMax},
		"jitter":              {[]any{RetryMultiplier, int32(2), RetryJitter, int32(20)}, 2, 1600, 2400},
		"jitter at the limit": {[]any{RetryMultiplier, int32(2), RetryJitter, int32(20), RetryMax, int32(5000)}, 9, 4000, 5000},
		"jitter alone":        {[]any{RetryJitter, int32(100)}, 9, 1, 2000},
		"an unchecked value":  {[]any{RetryJitter, int32(500)}, 1, 1000, 1000},
	} {
		r := RulesOf(&meta.Queue{Args: args(append(c.args, RetryType, "all", RetryMin, int32(1000))...)}).Retry
		nacked := Attempt{Returns: c.returns}
		if shortest, longest := r.DelayMs(nacked, 0), r.DelayMs(nacked, 1); shortest != c.shortest || longest != c.longest {
			t.Errorf("%s: %d to %d ms, want %d to %d", name, shortest, longest, c.shortest, c.longest)
		}
	}
}
