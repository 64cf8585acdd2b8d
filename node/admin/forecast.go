package admin

import (
	"context"
	"maps"
	"slices"
	"time"

	"warren/broker/shard"
	"warren/broker/topology/arguments"
	"warren/cluster/await"
	"warren/cluster/rpc"
	"warren/fsm/meta"
	"warren/internal/remote"
	"warren/management/api"
	"warren/mq"
	"warren/node/peers"
)

const (
	// forecastBatch is how many queues one request names.
	forecastBatch   = 500
	forecastTimeout = 5 * time.Second
	// The attempts bridge a change of leaders.
	forecastAttempts   = 5
	forecastRetryDelay = 400 * time.Millisecond
)

var forecastCall = remote.JSON[[]proposal, forecasts](peers.Forecast)

type forecasts = map[mq.QueueID]api.Forecast

// proposal has the settings that would remove messages from a queue. A negative number means no limit.
type proposal struct {
	Queue         mq.QueueID `json:"queue"`
	MaxLength     int64      `json:"length"`
	MaxBytes      int64      `json:"bytes"`
	DeliveryLimit int64      `json:"deliveries"`
	MaxAgeMs      int64      `json:"age,omitempty"`
	Expires       bool       `json:"expires,omitempty"`
	// Reranks is set if the queue gets other priorities. MaxPriority is then its new argument.
	Reranks     bool  `json:"reranks,omitempty"`
	MaxPriority int64 `json:"max_priority,omitempty"`
}

// newProposal compares two records of a queue. mayRemove is false if no leader needs to be asked.
func newProposal(present, proposed *meta.Queue) (p proposal, mayRemove bool) {
	harmless := proposal{Queue: proposed.ID, MaxLength: -1, MaxBytes: -1, DeliveryLimit: -1}
	p = harmless
	if proposed.IsStream() {
		settings := arguments.OfStream(proposed)
		p.MaxBytes, p.MaxAgeMs = settings.MaxBytes, settings.MaxAgeMs
		return p, p != harmless
	}
	before, after := arguments.RulesOf(present), arguments.RulesOf(proposed)
	if after.DropsHead() {
		p.MaxLength, p.MaxBytes = after.MaxLength, after.MaxBytes
	}
	if after.DeliveryLimit != before.DeliveryLimit {
		p.DeliveryLimit = after.DeliveryLimit
	}
	p.Expires = after.ExpiresMs >= 0 && after.ExpiresMs != before.ExpiresMs
	mayRemove = p != harmless

	if after.Priorities != before.Priorities {
		p.Reranks, p.MaxPriority = true, -1
		if n, isSet := proposed.Args.Int(maxPriorityArg); isSet {
			p.MaxPriority = n
		}
	}
	return p, mayRemove
}

const maxPriorityArg = "x-max-priority"

// withPriorities returns a queue's record with the proposed priorities.
func (p proposal) withPriorities(q *meta.Queue) *meta.Queue {
	if !p.Reranks {
		return q
	}

	next := *q
	next.Args = slices.DeleteFunc(slices.Clone(q.Args), func(f mq.Field) bool { return f.Key == maxPriorityArg })
	if p.MaxPriority >= 0 {
		next.Args = append(next.Args, mq.Field{Key: maxPriorityArg, Value: p.MaxPriority})
	}
	return &next
}

// HandlePeers registers the handler for other nodes' requests.
func (e Explainer) HandlePeers() {
	forecastCall.Handle(e.Peers, func(ctx context.Context, _ string, proposals []proposal) (forecasts, error) {
		ctx, cancel := context.WithTimeout(ctx, forecastTimeout)
		defer cancel()
		return e.forecastLedQueues(ctx, proposals), nil
	})
}

// Forecast implements command.Explainer.
func (e Explainer) Forecast(ctx context.Context, v *meta.View, proposed []*meta.Queue) map[mq.QueueID]api.Forecast {
	ctx, cancel := context.WithTimeout(ctx, forecastTimeout)
	defer cancel()
	all := forecasts{}
	var proposals []proposal
	for _, q := range proposed {
		p, mayRemove := newProposal(v.Queue(q.VHost, q.Name), q)
		if mayRemove {
			proposals = append(proposals, p)
		} else {
			all[q.ID] = api.Forecast{}
		}
	}
	hasForecast := func(p proposal) bool {
		_, found := all[p.Queue]
		return found
	}
	for attempt := 1; ; attempt++ {
		maps.Copy(all, e.askLeaders(ctx, proposals))
		proposals = slices.DeleteFunc(slices.Clone(proposals), hasForecast) // an abandoned call may still read the original
		if len(proposals) == 0 || attempt == forecastAttempts || !await.For(ctx, forecastRetryDelay) {
			return all
		}
	}
}

func (e Explainer) askLeaders(ctx context.Context, proposals []proposal) forecasts {
	all := forecasts{}
	for batch := range slices.Chunk(proposals, forecastBatch) {
		local := e.forecastLedQueues(ctx, batch)
		maps.Copy(all, local)
		if len(local) == len(batch) {
			continue
		}

		peers.CallAll(e.Peers, func(peer string) (forecasts, error) {
			return forecastCall.Send(ctx, rpc.To(e.Peers, peer), batch)
		}, func(_ string, remote forecasts, _ error) { // the caller reports the queues that have no forecast
			maps.Copy(all, remote)
		})
	}
	return all
}

func (e Explainer) forecastLedQueues(ctx context.Context, proposals []proposal) forecasts {
	all := forecasts{}
	for _, p := range proposals {
		f, known := e.forecastQueue(ctx, p)
		if known {
			all[p.Queue] = f
		}
	}
	return all
}

func (e Explainer) forecastQueue(ctx context.Context, p proposal) (_ api.Forecast, known bool) {
	q := e.Broker.View().QueueByID(p.Queue)
	if q == nil || ctx.Err() != nil {
		return api.Forecast{}, false
	}
	if q.IsStream() {
		n, leads := e.Broker.ForecastTrim(q, arguments.StreamSettings{MaxBytes: p.MaxBytes, MaxAgeMs: p.MaxAgeMs})
		return api.Forecast{Removed: int64(n)}, leads
	}
	replica := e.Broker.Shard(q.Group)
	if replica == nil {
		return api.Forecast{}, false
	}
	f, known := replica.Forecast(ctx, p.withPriorities(q), shard.ProposedLimits{MaxLength: p.MaxLength, MaxBytes: p.MaxBytes, DeliveryLimit: p.DeliveryLimit})
	result := api.Forecast{Removed: f.OverLength, Estimated: f.Estimated, Exhausted: f.Exhausted, Cut: f.Cut}
	if p.Expires && !f.HasConsumers {
		result.Expiring = f.Messages - f.OverLength
	}
	return result, known
}
