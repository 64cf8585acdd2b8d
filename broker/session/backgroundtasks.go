package session

import (
	"fmt"
	"runtime/debug"
	"sync"
	"sync/atomic"

	"warren/mq"
)

// backgroundWorkersMax bounds the goroutines for the tasks of one group.
const backgroundWorkersMax = 128

// backgroundTasks runs requests on a bounded number of goroutines. Each group has its own workers, so one without a
// leader delays no other. The zero value is ready for use.
type backgroundTasks struct {
	mu      sync.Mutex
	byGroup map[mq.GroupID]*groupTasks
}

type groupTasks struct {
	workers int
	waiting []func()
}

// run starts a task, or queues it if all workers of its group are busy.
func (b *backgroundTasks) run(g mq.GroupID, task func()) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.byGroup == nil {
		b.byGroup = map[mq.GroupID]*groupTasks{}
	}
	tasks := b.byGroup[g]
	if tasks == nil {
		tasks = &groupTasks{}
		b.byGroup[g] = tasks
	}
	if tasks.workers == backgroundWorkersMax {
		tasks.waiting = append(tasks.waiting, task)
		return
	}
	tasks.workers++
	go func() { // ends when no task waits
		for ; task != nil; task = b.takeNext(g) {
			task()
		}
	}()
}

// takeNext returns a worker's next task, or nil if the worker must end.
func (b *backgroundTasks) takeNext(g mq.GroupID) (task func()) {
	b.mu.Lock()
	defer b.mu.Unlock()
	tasks := b.byGroup[g]
	if len(tasks.waiting) > 0 {
		task, tasks.waiting[0] = tasks.waiting[0], nil
		tasks.waiting = tasks.waiting[1:]
		return task
	}
	tasks.workers--
	if tasks.workers == 0 {
		delete(b.byGroup, g)
	}
	return nil
}

// forEach calls step for all consumers concurrently, and returns when all calls have. A panic of step continues on
// the caller, whose connection recovers from it.
//
// Each group also gets one goroutine beside the shared workers. A session with few consumers therefore waits neither
// behind a crowd that keeps the workers busy, nor for its own consumers in a group without a leader.
func (b *backgroundTasks) forEach(consumers []*consumer, step func(*consumer)) {
	var unfinished sync.WaitGroup
	unfinished.Add(len(consumers))
	var panicked atomic.Value
	runStep := func(c *consumer) {
		defer unfinished.Done()
		defer func() {
			if v := recover(); v != nil {
				panicked.Store(fmt.Sprintf("%v\n%s", v, debug.Stack()))
			}
		}()
		step(c)
	}
	lists := splitByGroup(consumers)
	for i, list := range lists {
		var taken atomic.Int64
		task := func() {
			for n := taken.Add(1); n <= int64(len(list)); n = taken.Add(1) {
				runStep(list[n-1])
			}
		}
		for range min(len(list)-1, backgroundWorkersMax) {
			b.run(list[0].group(), task)
		}
		if i < len(lists)-1 {
			go task() // ends with the list
		} else {
			task()
		}
	}
	unfinished.Wait()
	if v := panicked.Load(); v != nil {
		panic(v)
	}
}

func splitByGroup(consumers []*consumer) (lists [][]*consumer) {
	indexes := map[mq.GroupID]int{}
	for _, c := range consumers {
		g := c.group()
		i, known := indexes[g]
		if !known {
			i = len(lists)
			indexes[g] = i
			lists = append(lists, nil)
		}
		lists[i] = append(lists[i], c)
	}
	return lists
}
