package cluster

import (
	"runtime"
	"testing"
)

// TestMain runs the tests on one thread, like the model checker's workers. In Go 1.26, all timers of a
// synctest bubble share one race detector context, and the race detector aborts when two threads use that
// context at once (golang/go #78156).
func TestMain(m *testing.M) {
	runtime.GOMAXPROCS(1)
	m.Run()
}
