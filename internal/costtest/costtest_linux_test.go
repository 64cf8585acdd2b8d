package costtest

import (
	"runtime"
	"testing"
	"time"
)

// verdict records a failure instead of reporting it.
type verdict struct {
	testing.TB
	failed bool
}

func (v *verdict) Errorf(string, ...any) { v.failed = true }

// spin uses the given CPU time, which does not depend on the speed of the machine.
func spin(d time.Duration) {
	for start := threadCPUTime(); threadCPUTime()-start < d; {
	}
}

func TestLinearTellsLinearFromQuadratic(t *testing.T) {
	for name, c := range map[string]struct {
		units    func(n int) int
		wantFail bool
	}{
		"linear":    {func(n int) int { return n }, false},
		"quadratic": {func(n int) int { return n * n }, true},
	} {
		v := &verdict{TB: t}
		Linear(v, smallRuns, func(n int) func() {
			return func() { spin(time.Duration(c.units(n)) * 10 * time.Microsecond) }
		})
		if v.failed != c.wantFail {
			t.Errorf("%s work: failed = %v, want %v", name, v.failed, c.wantFail)
		}
	}
}

func TestHeapMeasuresTellGarbageFromRetainedMemory(t *testing.T) {
	const size = 16 << 20
	var block []byte
	before := LiveHeapBytes()
	allocated := AllocatedBytes(func() {
		for range 3 {
			block = make([]byte, size)
		}
	})
	retained := LiveHeapBytes() - before
	runtime.KeepAlive(block)
	if allocated < 3*size || retained < size/2 || retained > 2*size {
		t.Errorf("allocated %d bytes and retained %d, want about %d and %d", allocated, retained, 3*size, size)
	}
}
