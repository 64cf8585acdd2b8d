package audit

import (
	"cmp"
	"context"
	"net"
	"slices"
	"time"

	"warren/internal/sortby"
	"warren/management/api"
	"warren/mq"
	"warren/node/peers"
)

// refusalsMax is the number of recent refusals that a node keeps. Repeats of a refusal count as one.
const refusalsMax = 200

// Refusals returns the recent refusals, newest first.
func (t *Trail) Refusals() []api.Refusal {
	t.mu.Lock()
	defer t.mu.Unlock()
	all := slices.Clone(t.refusals)
	slices.Reverse(all)
	return all
}

// recordRefusal adds a refusal to the recent ones, merging it with an earlier occurrence.
func (t *Trail) recordRefusal(e *mq.Event, now time.Time) {
	r := api.Refusal{
		TimeMs: now.UnixMilli(), Times: 1, Node: t.node, User: e.By.User, Address: e.By.Address, Via: e.By.Via,
		Action: e.Action, VHost: e.VHost, Name: e.Object, Reason: e.Reason,
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if i := slices.IndexFunc(t.refusals, func(old api.Refusal) bool { return isSameRefusal(old, r) }); i >= 0 {
		r.Times += t.refusals[i].Times
		t.refusals = slices.Delete(t.refusals, i, i+1)
	}
	if len(t.refusals) == refusalsMax {
		t.refusals = slices.Delete(t.refusals, 0, 1)
	}
	t.refusals = append(t.refusals, r)
}

// isSameRefusal reports whether a and b are equal except for their time, count and client port.
func isSameRefusal(a, b api.Refusal) bool {
	a.Address, _, _ = net.SplitHostPort(a.Address)
	b.Address, _, _ = net.SplitHostPort(b.Address)
	a.TimeMs, a.Times = b.TimeMs, b.Times
	return a == b
}

// ShareRefusals serves the trail's refusals to other nodes. The returned function lists the refusals of all
// responding nodes, newest first.
func (t *Trail) ShareRefusals(n peers.Network) func(context.Context) []api.Refusal {
	const list = peers.List[api.Refusal](peers.Refusals)
	list.Handle(n, func(context.Context, peers.Filter) []api.Refusal { return t.Refusals() })
	return func(ctx context.Context) []api.Refusal {
		all := list.AppendAll(ctx, n, t.Refusals(), peers.Filter{})
		sortby.StableFunc(all, func(a, b api.Refusal) int { return cmp.Compare(b.TimeMs, a.TimeMs) })
		return all
	}
}
