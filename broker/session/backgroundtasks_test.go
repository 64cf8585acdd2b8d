package session

import (
	"sync"
	"testing"
	"time"

	"warren/internal/simtime"
	"warren/mq"
)

func TestBackgroundTasksAreLimitedForEachGroup(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		const groups, rounds = 2, 3
		var tasks backgroundTasks
		var running sync.WaitGroup
		start := time.Now()
		for i := range groups * rounds * backgroundWorkersMax {
			running.Add(1)
			tasks.run(mq.GroupID(i%groups), func() {
				time.Sleep(time.Second)
				running.Done()
			})
		}
		running.Wait()
		if time.Since(start) != rounds*time.Second {
			t.Errorf("the tasks took %v, want %d s", time.Since(start), rounds)
		}
	})
}
