package ops

import (
	"reflect"
	"testing"

	"warren/test/harness/fault"
)

func TestSchedulesSurviveTheirTextAndHaveEveryFault(t *testing.T) {
	drawn := map[fault.Kind]bool{}
	for seed := range uint64(200) {
		s := Generate(seed)
		if parsed, err := Parse(s.Marshal()); err != nil || !reflect.DeepEqual(parsed, s) || !Recognizes(s.Marshal()) {
			t.Fatalf("seed %d differs after parsing (error: %v)", seed, err)
		}
		for _, step := range s.Steps {
			drawn[step.Fault.Kind] = true
		}
	}
	for _, kind := range fault.Kinds() {
		if !drawn[kind] {
			t.Errorf("the fault %s is never generated", kind)
		}
	}
}
