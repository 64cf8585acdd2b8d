package budget

import "testing"

func TestAdditionsMeasureMemoryWithoutTimer(t *testing.T) {
	const objectBytes, limit = 1 << 10, 10 << 20
	var b Backstop
	used := 0
	b.SetMeasure(func() { b.SetExhausted(used > limit) })
	for ; !b.Exhausted(); used += objectBytes {
		if used > limit+measureAfterBytes {
			t.Fatalf("%d bytes were admitted, with a limit of %d", used, limit)
		}
		b.CountAddition(objectBytes)
	}
}

func TestRequestMayTakeHalfOfRemainingMemory(t *testing.T) {
	var b Backstop
	b.SetTotal(100 << 20)
	b.SetUsed(80 << 20)
	if !b.Affords(10<<20) || b.Affords(11<<20) {
		t.Error("the limit is not 10 MiB")
	}
}

func TestCapacityDependsOnSize(t *testing.T) {
	var b Backstop
	b.SetTotal(100 << 20)
	got := b.Capacity(1 << 20)
	if got != 100 {
		t.Errorf("the capacity is %d, want 100", got)
	}
}
