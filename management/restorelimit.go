package management

import (
	"context"
	"time"

	"warren/broker/topology/arguments"
	"warren/cluster/await"
	"warren/fsm/meta"
	"warren/management/api"
	"warren/management/command"
	"warren/mq"
)

const (
	limitPollInterval = 20 * time.Millisecond
	// limitWaitMax ends the wait for a queue that stays over its limit, because of its publishers or its dead-letter queue.
	limitWaitMax = 2 * time.Second
)

// limitWatch counts what the length limit of a queue removes while a piece of a backup is restored. It uses the queue's
// replicated counters, so a change of the leader loses no count.
type limitWatch struct {
	node   *command.Node
	view   *meta.View
	queue  *meta.Queue
	before *api.Removals // nil if the queue has no such limit, or its leader did not respond

	leavingBefore int64 // such as dead letters that wait for a full queue
}

func (s *Server) watchLengthLimit(ctx context.Context, q *meta.Queue) limitWatch {
	w := limitWatch{node: &s.source.Commands, view: s.source.Metadata.View(), queue: q}
	if rules := arguments.RulesOf(q); rules.DropsHead() {
		w.before, w.leavingBefore = w.readRemovals(ctx), w.readForecast(ctx).Leaving
	}
	return w
}

func (w *limitWatch) readRemovals(ctx context.Context) *api.Removals {
	ref := api.ObjectRef{Kind: api.ObjectQueue, ID: uint64(w.queue.ID)}
	return w.node.History.Trends(ctx, []api.ObjectRef{ref}, api.Ranges{})[0].Removals()
}

func (w *limitWatch) readForecast(ctx context.Context) api.Forecast {
	return w.node.Explainer.Forecast(ctx, w.view, []*meta.Queue{w.queue})[w.queue.ID]
}

// countRemovals returns the removals since the watch began.
func (w *limitWatch) countRemovals(ctx context.Context) (dropped, deadLettered uint64) {
	if w.before == nil {
		return 0, 0
	}

	w.awaitLimit(ctx)
	after := w.readRemovals(ctx)
	if after == nil {
		return 0, 0
	}

	growth := func(r mq.Removal) uint64 { return after.Removed[r] - min(after.Removed[r], w.before.Removed[r]) }
	return growth(mq.OverLength) + growth(mq.Undelivered) + growth(mq.DestinationFull), growth(mq.DeadLettered)
}

// awaitLimit waits until the queue is within its limit, because the removals are committed after the messages that cause them.
func (w *limitWatch) awaitLimit(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, limitWaitMax)
	defer cancel()
	for {
		f := w.readForecast(ctx)
		isWithinLimit := f.Removed == 0 && f.Leaving <= w.leavingBefore
		if isWithinLimit || !await.For(ctx, limitPollInterval) {
			return
		}
	}
}
