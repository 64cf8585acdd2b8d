package forward

import (
	"sync"

	"warren/broker/route"
	"warren/fsm/queue"
	"warren/mq"
)

// parcelResults collects the results of a parcel's queues, and reports them together.
type parcelResults struct {
	confirmer route.ParcelConfirmer
	progress  route.ParcelProgress
	fence     uint64 // meta.Site.Fence when the parcel was sent

	mu            sync.Mutex
	pendingQueues int
	result        route.ParcelResult
}

func newParcelResults(p *route.Parcel, confirmer route.ParcelConfirmer, fence uint64) *parcelResults {
	r := &parcelResults{confirmer: confirmer, progress: p.Progress, fence: fence, result: route.ParcelResult{Tag: p.Tag}}
	for i := range p.Targets {
		r.pendingQueues += len(p.Targets[i].Queues)
	}
	return r
}

// targetConfirmer is the outbox.QueueConfirmer for some queues of a parcel's target.
type targetConfirmer struct {
	results     *parcelResults
	targetIndex int
	queues      []mq.QueueID
}

// record calls update for the results of t's queues.
func (t *targetConfirmer) record(update func(*route.ParcelResult)) {
	r := t.results
	if r.progress != nil {
		r.progress.CountResults(t.targetIndex, len(t.queues))
	}
	r.mu.Lock()
	update(&r.result)
	r.pendingQueues -= len(t.queues)
	complete := r.pendingQueues == 0
	r.mu.Unlock()
	if complete {
		r.confirmer.ConfirmParcel(r.result)
	}
}

func (t *targetConfirmer) Confirm(_ uint64, o mq.Outcome) {
	t.record(func(r *route.ParcelResult) {
		if o != mq.Confirmed {
			r.Owed, r.Unknown = append(r.Owed, t.queues...), true
		}
	})
}

func (t *targetConfirmer) Refuse(_ uint64, refusals []queue.Span, _ mq.Content) {
	t.record(func(r *route.ParcelResult) {
		for _, x := range refusals {
			queues := t.queues
			if x.Queue != queue.AllQueues {
				queues = []mq.QueueID{x.Queue}
			}
			switch x.Result {
			case queue.Buried:
				continue // the queue has taken the message over
			case queue.Full:
				r.Full = append(r.Full, queues...)
			case queue.Unspecified:
				r.Full, r.MaybeBuried = append(r.Full, queues...), true
				r.Unknown = r.Unknown || len(queues) > 1 // some of them may have stored it
			}
			r.Owed = append(r.Owed, queues...)
		}
	})
}
