package history

import (
	"cmp"
	"context"
	"slices"

	"warren/management/api"
	"warren/management/timeline"
	"warren/node/peers"
)

const (
	// Each node is asked for its own refusals, because it keeps those of strangers only in memory.
	refusalsList = peers.List[api.Refusal](peers.Refusals)
	// refusalsMax is how many refusals of a node are listed. The repeats of one count as one.
	refusalsMax = 200
)

// Refusals returns the latest refused logins and operations of all nodes, newest first.
func (r *Recorder) Refusals(ctx context.Context) []api.Refusal {
	connected := r.cfg.Peers.Peers()
	all := r.storedRefusals(func(node string) bool { return !slices.Contains(connected, node) })
	all = refusalsList.AppendAll(ctx, peers.Network{Transport: r.cfg.Peers, Log: r.cfg.Log}, all, peers.Filter{})

	slices.SortStableFunc(all, func(a, b api.Refusal) int { return cmp.Compare(b.TimeMs, a.TimeMs) })
	return all
}

func (r *Recorder) ownRefusals(context.Context, peers.Filter) []api.Refusal {
	return r.storedRefusals(func(node string) bool { return node == r.cfg.NodeID })
}

// storedRefusals sums up the events of the selected nodes, which include this one.
func (r *Recorder) storedRefusals(selects func(nodeID string) bool) []api.Refusal {
	all := r.strangers.newestFirst()
	events := slices.DeleteFunc(r.Events(0), func(e *timeline.Event) bool {
		isInMemory := e.IsOfStranger() && e.NodeID == r.cfg.NodeID && e.BeginMs >= r.openedMs()
		return !e.IsRefusal || !selects(e.NodeID) || isInMemory
	})
	slices.Reverse(events) // within a millisecond, the latest change comes first
	slices.SortStableFunc(events, func(a, b *timeline.Event) int { return cmp.Compare(b.EndMs, a.EndMs) })

	type key struct {
		timeline.Series
		nodeID       string
		vhostVersion uint64
	}
	indexes, listed := map[key]int{}, map[string]int{}
	for _, e := range events {
		k := key{e.Series(), e.NodeID, e.VHostVersion}
		if i, isListed := indexes[k]; isListed {
			all[i].Times += int(e.Count)
		} else if listed[e.NodeID] < refusalsMax {
			listed[e.NodeID]++
			indexes[k] = len(all)
			all = append(all, refusalOf(e))
		}
	}
	return all
}

func refusalOf(e *timeline.Event) api.Refusal {
	return api.Refusal{
		TimeMs:  e.EndMs,
		Times:   int(e.Count),
		Node:    e.Node,
		User:    e.User,
		Address: e.Address,
		Via:     e.Via,
		Action:  e.Action,
		VHost:   e.VHost,
		Name:    e.Object,
		Reason:  e.Detail,
	}
}
