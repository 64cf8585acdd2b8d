package volumes

import (
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/rabbitmq/amqp091-go"

	"warren/internal/testwait"
	"warren/test/harness/load"
)

const (
	// arrivalTimeout ends the wait for messages that are on their way between queues.
	arrivalTimeout = 45 * time.Second
	freshQueues    = 10
)

// ledger records what was confirmed, and what was found after a restore.
type ledger struct {
	foundIn map[string]string // the queue of each message; owned by the test's goroutine

	mu        sync.Mutex
	confirmed []string
}

func newLedger() *ledger { return &ledger{foundIn: map[string]string{}} }

func (l *ledger) confirm(id string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.confirmed = append(l.confirmed, id)
}

// takeConfirmed returns the messages that were confirmed since the last call.
func (l *ledger) takeConfirmed() []string {
	l.mu.Lock()
	defer l.mu.Unlock()
	ids := l.confirmed
	l.confirmed = nil
	return ids
}

// verify checks and empties the restored cluster.
func (w *workload) verify(required []string) {
	w.book.takeConfirmed() // the messages that were confirmed after the first snapshot may be missing
	ch, tx := w.channel(), w.channel()
	must(w.t, ch.Confirm(false))
	must(w.t, tx.Tx())
	w.verifyNewQueuesAreEmpty(ch)
	for _, queue := range w.customers {
		load.Declare(w.t, ch, queue, nil)
		w.empty(tx, queue)
		w.deleteQueue(ch, queue)
	}
	w.collect(tx, "confirmed before the first snapshot", required)

	must(w.t, w.publish(ch, "later", "due", w.name+".new.due"))
	for i := range pairs {
		must(w.t, w.publish(ch, "", jobs(i), w.name+".new."+jobs(i)))
		d, _, err := ch.Get(jobs(i), false)
		must(w.t, err)
		must(w.t, d.Reject(false))
	}
	w.collect(tx, "delayed or dead-lettered after the restore", w.book.takeConfirmed())
}

func (w *workload) verifyNewQueuesAreEmpty(ch *amqp091.Channel) {
	for i := range freshQueues {
		queue := fmt.Sprintf("%s.fresh.%d", w.name, i)
		load.Declare(w.t, ch, queue, nil)
		d, found, err := ch.Get(queue, true)
		must(w.t, err)
		if found {
			w.t.Errorf("the new queue %s has the message %s", queue, d.Body)
		}
		defer w.deleteQueue(ch, queue)
	}
}

func (w *workload) deleteQueue(ch *amqp091.Channel, queue string) {
	_, err := ch.QueueDelete(queue, false, false, false)
	must(w.t, err)
}

// collect empties the queues until it has found all of ids.
func (w *workload) collect(tx *amqp091.Channel, what string, ids []string) {
	missing := slices.Clone(ids)
	complete := testwait.Poller{Interval: delayMs * time.Millisecond, Timeout: arrivalTimeout}.Poll(func() bool {
		for _, queue := range lastingQueues() {
			w.empty(tx, queue)
		}
		missing = slices.DeleteFunc(missing, func(id string) bool { return w.book.foundIn[id] != "" })
		return len(missing) == 0
	})
	if !complete {
		w.t.Errorf("%d of %d messages that were %s are lost: %q", len(missing), len(ids), what, missing)
	}
}

// empty takes a queue's messages, and reports those that were found before.
func (w *workload) empty(tx *amqp091.Channel, queue string) {
	for _, d := range load.TakeAll(w.t, tx, queue, func([]amqp091.Delivery) bool { return true }) {
		id := string(d.Body)
		if first := w.book.foundIn[id]; first != "" {
			w.t.Errorf("message %s was in %s, and is also in %s", id, first, queue)
		}
		w.book.foundIn[id] = queue
	}
	must(w.t, tx.TxCommit())
}
