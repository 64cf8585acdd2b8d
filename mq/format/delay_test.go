package format

import (
	"math"
	"testing"

	"warren/mq"
)

func TestDelayAcceptsAnyNumericType(t *testing.T) {
	for _, c := range []struct {
		v, wantNegated any
		want           int64 // 0 if the message is not delayed
	}{
		{uint8(200), int64(-200), 200}, {int64(1 << 32), int64(-1 << 32), 1 << 32}, {"1500", "-1500", 1500}, {"soon", nil, 0},
		{1000.0, int64(-1000), 1000}, {float32(2.9), int64(-2), 2}, {-1.0, nil, 0}, {math.NaN(), nil, 0}, {0.5, nil, 0},
		{mq.Decimal{Scale: 1, Value: 15000}, int64(-1500), 1500}, {true, nil, 0}, {nil, nil, 0},
		{int64(math.MaxInt64), int64(-math.MaxInt64), math.MaxInt64}, {uint64(math.MaxUint64), int64(-math.MaxInt64), math.MaxInt64},
		{float64(1 << 63), int64(-math.MaxInt64), math.MaxInt64}, {math.Inf(1), int64(-math.MaxInt64), math.MaxInt64}, {math.Inf(-1), nil, 0},
		{"99999999999999999999", "-99999999999999999999", math.MaxInt64}, {"-99999999999999999999", nil, 0}, {"99999999999999999999abc", nil, 0},
	} {
		ms, ok := Delay(makeTable(DelayHeader, c.v))
		if ok != (c.want > 0) || ok && ms != c.want {
			t.Errorf("%T %v: got %d, %v; want %d", c.v, c.v, ms, ok, c.want)
		}
		if !ok {
			continue
		}
		if got := negateDelay(c.v); got != c.wantNegated {
			t.Errorf("negateDelay(%T %v) = %v, want %v", c.v, c.v, got, c.wantNegated)
		}
	}
}
