package model

import (
	"math/rand/v2"
	"slices"
	"testing"

	"warren/test/sim/queue/ops"
)

func TestPossibleValuesMatchVersions(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	randomSpan := func() span {
		from := timestamp(random.IntN(12))
		return []span{{From: from, To: from + timestamp(random.IntN(4))}, since(from)}[random.IntN(5)/4]
	}
	values := []*ops.Step{nil, {}, {}, {}}
	for range 10000 {
		var r register
		for range random.IntN(6) {
			r = append(r, write{span: randomSpan(), value: values[random.IntN(len(values))], certain: random.IntN(3) > 0})
		}
		s := randomSpan().Intersect(randomSpan())
		var want []*ops.Step
		for _, v := range r.versions() {
			if v.Overlaps(s) && !slices.Contains(want, v.value) {
				want = append(want, v.value)
			}
		}
		if got := r.possibleValues(s); !slices.Equal(got, want) {
			t.Fatalf("%v during %v: got %v, want %v", r, s, got, want)
		}
	}
}
