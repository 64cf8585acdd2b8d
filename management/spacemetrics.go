package management

import (
	"strings"

	"github.com/prometheus/client_golang/prometheus"

	"warren/management/api"
)

// collectSpace adds the node's outlook, and what is blocked for lack of space. Every node reports the latter for the
// whole cluster.
func collectSpace(out chan<- prometheus.Metric, d api.DiskOutlook, b api.Blocking, gaveWay uint64) {
	add := func(name, help string, value int64, labels prometheus.Labels) {
		out <- newConstMetric(name, help, gauge, float64(value), labels)
	}

	add("warren_stored_bytes", "Size of the messages in all queues and streams of which this node has a replica", d.StoredBytes, nil)
	add("warren_kept_bytes", "Size of the trash and of kept acknowledged messages on this node; only a standby counts them in warren_stored_bytes instead", d.KeptBytes, nil)
	out <- newConstMetric("warren_kept_messages_gave_way_total", "Kept messages that this node has had erased early, because a disk was getting short of space", counter, float64(gaveWay), nil)
	add("warren_disk_headroom_bytes", "Free disk space above the limit of the disk alarm", d.HeadroomBytes, nil)
	if d.SecondsLeft != nil {
		add("warren_disk_time_left_seconds", "Time for which the headroom and the space of kept messages last at the last minute's growth of the messages; absent if that exceeds a year", *d.SecondsLeft, nil)
	}

	add("warren_blocked_queues", "Queues of the cluster whose publishers wait because a disk is short of space", int64(len(b.OnShortDisk)), nil)
	for _, q := range b.Quotas {
		vhost := prometheus.Labels{"vhost": strings.ToValidUTF8(q.VHost, "\uFFFD")}
		add("warren_vhost_quota_bytes", "A vhost's limit max-bytes", q.MaxBytes, vhost)
		add("warren_vhost_quota_used_bytes", "Size of the messages of a vhost with a quota, in the whole cluster", q.UsedBytes, vhost)
		add("warren_vhost_quota_reached", "1 while the publishers of a vhost wait at its quota", int64(boolToFloat(q.Reached)), vhost)
	}
}
