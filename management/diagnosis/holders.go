package diagnosis

import (
	"context"
	"slices"
	"strings"
	"time"

	"warren/management/api"
	"warren/management/role"
)

// holdersTimeout is how long an examination waits for the names of clients, in addition to examineTimeout.
const holdersTimeout = 500 * time.Millisecond

// Clients finds the consumers of the cluster. See command.Clients.
type Clients interface {
	Holders(ctx context.Context, q api.HolderQuery) []api.Holder
}

// findHolders returns the clients that may have caused the findings, as far as the operator sees them in one vhost,
// or in all if vhost is empty. It asks no node while the cluster is healthy.
func (d *Doctor) findHolders(ctx context.Context, findings []Finding, v role.View, vhost string) []api.Holder {
	var query api.HolderQuery
	hasAlarm := false
	for _, f := range findings {
		switch {
		case f.Kind == MemoryAlarm, f.Kind == DiskAlarm:
			hasAlarm = true
		case f.holder != api.HolderID{}:
			query.IDs = append(query.IDs, f.holder)
		case f.Kind == StuckConsumers:
			if q := v.Queue(f.VHost, f.Object); q != nil {
				query.Queues = append(query.Queues, q.ID)
			}
		}
	}
	isNeeded := hasAlarm || query.IDs != nil || query.Queues != nil
	if !isNeeded || d.Clients == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), holdersTimeout)
	defer cancel()
	return slices.DeleteFunc(d.Clients.Holders(ctx, query), func(h api.Holder) bool {
		q := v.Queue(h.VHost, h.Queue)
		return q == nil || !isVisible(v, vhost, q) || !v.Visibility.CanAccess(h.VHost) || !v.Visibility.Client(h.User, h.VHost)
	})
}

// withHolders names the client in each finding about consumers, and adds the clients whose connection is blocked.
func (s *State) withHolders(findings []Finding) (named []Finding) {
	byID, byQueue := map[api.HolderID]*api.Holder{}, map[Name]*api.Holder{}
	for i := range s.Holders {
		h := &s.Holders[i]
		byID[h.ID] = h
		if q := (Name{h.VHost, h.Queue}); byQueue[q] == nil || h.Outranks(byQueue[q]) {
			byQueue[q] = h
		}
	}
	for q, h := range byQueue {
		if h.Blocked {
			f := queueFinding(q, StuckConsumers, Warning, textConsumerBlocked, Values{})
			named = append(named, f.withHolder(h, adviceConsumerBlocked, closeCommand(h)))
		}
	}
	for _, f := range findings {
		var h *api.Holder
		switch f.Template {
		case textHeld, textTimedOut, textKeyHeld, textImbalance: // the queue's other consumers may be healthy
			h = byID[f.holder]
		case textLooping, textStarved:
			h = byQueue[Name{f.VHost, f.Object}]
		}
		switch {
		case h == nil:
			named = append(named, f)
		case h.Blocked && f.Kind == StuckConsumers: // reported above, with its cause
		default:
			named = append(named, f.causedBy(h))
		}
	}
	return named
}

// causedBy replaces the general advice of a finding with that for one client.
func (f Finding) causedBy(h *api.Holder) Finding {
	switch f.Template {
	case textKeyHeld:
		return f.withHolder(h, adviceKeyHolder, closeCommand(h))
	case textTimedOut:
		return f.withHolder(h, adviceTimedOutHolder, closeCommand(h))
	case textImbalance:
		return f.withHolder(h, adviceImbalanceHolder, closeCommand(h))
	case textLooping:
		return f.withHolder(h, adviceLoopingHolder, Name{h.VHost, h.Queue}.command("pause_queue"))
	case textStarved:
		return f.withHolder(h, adviceStarvedHolder, closeCommand(h))
	}
	return f.withHolder(h, adviceStuckHolder, closeCommand(h))
}

func (f Finding) withHolder(h *api.Holder, advice, command string) Finding {
	details := []string{"user=" + h.User, "node=" + h.Node}
	if h.Client != "" {
		details = append(details, "name="+h.Client)
	}
	if h.Tag != "" {
		details = append(details, "consumer_tag="+h.Tag)
		f.Values["consumer_tag"] = h.Tag
	}
	f.Values["connection"], f.Values["client"], f.Values["held"] = h.Connection, strings.Join(details, ", "), h.Unacked
	return f.withAdvice(advice, command)
}

func closeCommand(h *api.Holder) string {
	return ctlCommand("close_connection", h.Connection, "stuck consumer")
}
