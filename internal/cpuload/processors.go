package cpuload

import (
	"runtime"
	"sync/atomic"
)

// singleProcessor caches whether GOMAXPROCS is 1, because runtime.GOMAXPROCS takes the scheduler's global lock.
var singleProcessor atomic.Bool

// UsesOneProcessor reports whether GOMAXPROCS was 1 at the last call of RecordProcessors. It takes no lock.
func UsesOneProcessor() bool { return singleProcessor.Load() }

// RecordProcessors updates the result of UsesOneProcessor.
func RecordProcessors() { singleProcessor.Store(runtime.GOMAXPROCS(0) == 1) }
