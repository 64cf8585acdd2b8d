package session

import (
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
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

func consumersOfGroup(g mq.GroupID, n int) (consumers []*consumer) {
	for range n {
		c := &consumer{}
		c.groupID.Store(uint64(g))
		consumers = append(consumers, c)
	}
	return consumers
}

func TestSessionsShareWorkersHoweverLongTheyWait(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		const sessions, consumers = 20, 500
		var tasks backgroundTasks
		var started atomic.Int64
		var closing sync.WaitGroup
		responds := make(chan struct{})
		for range sessions {
			closing.Go(func() {
				tasks.forEach(consumersOfGroup(1, consumers), func(*consumer) {
					started.Add(1)
					<-responds
				})
			})
		}
		time.Sleep(time.Minute)
		if got, want := started.Load(), int64(sessions+backgroundWorkersMax); got != want {
			t.Errorf("%d steps run at once, want %d", got, want)
		}
		tasks.forEach(consumersOfGroup(1, 3), func(*consumer) {}) // must not wait behind the crowd
		close(responds)
		closing.Wait()
		if started.Load() != sessions*consumers {
			t.Errorf("%d steps ran, want %d", started.Load(), sessions*consumers)
		}
	})
}

func TestGroupWithoutLeaderDelaysNoOtherConsumer(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		var tasks backgroundTasks
		var ended atomic.Int64
		for range backgroundWorkersMax { // other sessions occupy the healthy group's workers
			tasks.run(2, func() { <-t.Context().Done() })
		}
		consumers := append(consumersOfGroup(1, 2*backgroundWorkersMax), consumersOfGroup(2, 1)...)
		go tasks.forEach(consumers, func(c *consumer) {
			if c.group() == 1 {
				<-t.Context().Done()
			}
			ended.Add(1)
		})
		synctest.Wait()
		if ended.Load() != 1 {
			t.Errorf("%d consumers have ended, want 1", ended.Load())
		}
	})
}

func TestPanicOfWorkerReachesCaller(t *testing.T) {
	defer func() {
		if recover() == nil {
			t.Error("forEach returned, want a panic")
		}
	}()
	var tasks backgroundTasks
	tasks.forEach(append(consumersOfGroup(1, 2), consumersOfGroup(2, 2)...), func(*consumer) { panic("on purpose") })
}
