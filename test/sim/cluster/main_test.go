package cluster

import (
	"runtime"
	"testing"
)

// TestMain runs the tests on one thread, as the workers of the model checker run. In Go 1.26 all timers
// of a bubble share one context of the race detector, which aborts when two threads use it at once
// (golang/go #78156).
func TestMain(m *testing.M) {
	runtime.GOMAXPROCS(1)
	m.Run()
}
