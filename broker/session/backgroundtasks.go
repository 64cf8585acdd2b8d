package session

import (
	"sync"

	"warren/mq"
)

// backgroundWorkersMax bounds the goroutines for the tasks of one group.
const backgroundWorkersMax = 128

// backgroundTasks runs requests for which no client waits. Each group has its own workers, so one without a leader
// delays no other. The zero value is ready for use.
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
