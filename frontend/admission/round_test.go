package admission

import (
	"runtime"
	"sync/atomic"
	"testing"
)

func TestRoundsLetsOtherGoroutinesRunDuringAWave(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	const wave = 20 * roundWidth
	p, start := NewRounds(), make(chan struct{})
	var passed atomic.Int64
	for range wave {
		go func() {
			<-start
			p.Wait()
			passed.Add(1)
		}()
	}
	close(start)
	for seen := int64(0); seen < wave; {
		runtime.Gosched()
		before := seen
		if seen = passed.Load(); seen-before > wave/2 {
			t.Fatalf("%d of %d goroutines ran before another one had its turn", seen-before, wave)
		}
	}
}
