package envelope

import (
	"fmt"
	"net/http"

	"warren/amqp/wire"
)

func (r *run) givingWayPhases() []phase {
	return []phase{
		{"mounting the disks", r.mountSmallDisks},
		{"starting", r.startBesideRunaway},
		{"declaring", r.declareTopology},
		{"connecting", r.connectClients},
		{"publishing", r.beside(r.publishInRounds)},
		{"draining", r.drain},
		{"reading the timeline", r.awaitErasedEvent},
	}
}

// publishInRounds purges or deletes the queues after each equal part of the messages, while the publishers go on.
func (r *run) publishInRounds() {
	l := r.load
	r.publishGate.open()
	for round := 1; round <= l.Rounds; round++ {
		if !r.await(func() bool { return r.receipts.Load() >= int64(l.Messages*round/l.Rounds) }) {
			return
		}

		if l.Event == eventPurge {
			r.runEvent()
		} else {
			r.recreateQueue()
		}
	}
	r.await(func() bool { return r.publishersLeft.Load() == 0 })
	r.consumeGate.open()
}

func (r *run) recreateQueue() {
	r.recreating.Lock()
	defer r.recreating.Unlock()
	r.call("/", append([]wire.Method{&wire.QueueDelete{Queue: queueName(0)}}, r.load.declarations(0)...)...)
}

func (r *run) awaitRecreated() {
	r.recreating.RLock()
	defer r.recreating.RUnlock()
}

// awaitErasedEvent also checks that some messages are still kept, because only as many as needed may give way.
func (r *run) awaitErasedEvent() {
	r.stallReason.Store(&Violation{Kind: "keeping", Detail: "the timeline does not say that messages gave way"})
	r.await(func() bool {
		var listing struct{ Events []object }
		r.mustRequest(http.MethodGet, "warren/timeline?kind=erased", nil, &listing)
		return len(listing.Events) > 0
	})

	var overview struct {
		Space struct {
			Disks []struct {
				KeptBytes int `json:"kept_bytes"`
			}
		}
	}
	r.mustRequest(http.MethodGet, "overview", nil, &overview)
	for _, d := range overview.Space.Disks {
		r.Logf("a node keeps %d MiB", d.KeptBytes>>20)
		if d.KeptBytes>>20 < r.load.Disk/8 && r.load.Beside != besideMoves { // they also give way to the copies
			r.fail("keeping", "a node keeps only %d MiB on a disk of %d MiB", d.KeptBytes>>20, r.load.Disk)
		}
	}
}

type trashEntry struct {
	ID, Name string
	Messages int
}

func (r *run) listTrash() []trashEntry {
	var listing struct{ Entries []trashEntry }
	r.mustRequest(http.MethodGet, "warren/trash?vhost=%2F", nil, &listing)
	return listing.Entries
}

// undoEvent brings back what the event has removed. The consumers of deleted queues have left, so these are deleted again.
func (r *run) undoEvent() {
	if r.load.Recall != recallUndo {
		return
	}

	for _, e := range r.listTrash() {
		r.mustRequest(http.MethodPost, "warren/trash/"+e.ID+"/undo", object{}, nil)
	}
	r.awaitEmptyTrash()

	for queue := range r.load.Queues {
		if r.load.deletesQueue(queue) {
			r.call("/", &wire.QueueDeclare{Queue: queueName(queue), Passive: true}, &wire.QueueDelete{Queue: queueName(queue)})
		}
	}
}

func (r *run) awaitEmptyTrash() {
	lowest := -1
	r.await(func() bool {
		entries, messages := r.listTrash(), 0
		for _, e := range entries {
			messages += e.Messages
		}
		if messages < lowest || lowest < 0 {
			lowest = messages
			r.recordProgress()
		}

		r.stallReason.Store(&Violation{Kind: "keeping", Detail: fmt.Sprintf("the undo leaves %+v in the trash", entries)})
		return len(entries) == 0 || !sleep(r.ctx, retryPeriod)
	})
}

// replayAll requires that each message arrives once more.
func (r *run) replayAll() {
	if r.load.Recall != recallReplay {
		return
	}

	for _, arrived := range r.tracker.arrivedBySink {
		for i := range arrived {
			arrived[i].Store(0)
		}
	}
	for queue := range r.load.Queues {
		r.mustRequest(http.MethodPost, "warren/queues/%2F/"+queueName(queue)+"/replay", object{"since": 1}, nil)
	}
	r.drain()
}

// emptyTrash first requires that what is kept raises no alarm.
func (r *run) emptyTrash() {
	r.stallReason.Store(&Violation{Kind: "alarm", Detail: "an alarm stays with only kept messages"})
	r.await(func() bool { return r.nodeWithAlarm() == "" })

	r.mustRequest(http.MethodDelete, "warren/trash", nil, nil)
}
