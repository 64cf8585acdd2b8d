package report

import (
	"maps"
	"slices"

	"warren/fsm/meta"
	"warren/management/api"
)

// Blocking returns what blocks single queues anywhere in the cluster. It asks no other node.
func (r *Reporter) Blocking() api.Blocking {
	b := api.Blocking{OnShortDisk: r.Broker.BlockedQueues()}
	quotas := r.Broker.Blocked.Quotas()
	for _, vhost := range slices.Sorted(maps.Keys(quotas)) {
		q := quotas[vhost]
		b.Quotas = append(b.Quotas, api.Quota{VHost: vhost, MaxBytes: q.MaxBytes, UsedBytes: q.UsedBytes, Reached: r.Broker.IsAtQuota(vhost)})
	}
	return b
}

// BlockCause returns why publishes to a queue wait. It is cheap enough for each queue of a listing.
func (r *Reporter) BlockCause(q *meta.Queue) api.BlockCause {
	switch {
	case !r.Broker.Blocked.Blocks(q.ID):
		return ""
	case r.Broker.IsAtQuota(q.VHost):
		return api.BlockedByQuota
	}
	return api.BlockedByDisk
}
