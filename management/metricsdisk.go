package management

import (
	"github.com/prometheus/client_golang/prometheus"

	"warren/management/api"
)

func collectDiskIO(out chan<- prometheus.Metric, io *api.DiskIO) {
	if io == nil {
		return
	}

	buckets := map[float64]uint64{}
	for bound, count := range io.LogSyncs {
		buckets[bound.Seconds()] = count
	}
	desc := prometheus.NewDesc("warren_log_sync_seconds", "Duration of a write to the queues' Raft log, including its sync", nil, nil)
	out <- prometheus.MustNewConstHistogram(desc, io.LogSyncCount, io.LogSyncTime.Seconds(), buckets)

	for kind, k := range io.Kinds {
		labels := prometheus.Labels{"kind": kind}
		out <- newConstMetric("warren_background_written_bytes_total", "Data written outside the log, even if it is deleted before it reaches the disk. The kinds are bodies, transient, streams, snapshots and transfers", counter, float64(k.WrittenBytes), labels)
		out <- newConstMetric("warren_background_unflushed_bytes", "Data written outside the log that may only be in the page cache", gauge, float64(k.UnflushedBytes), labels)
	}

	out <- newConstMetric("warren_background_freed_bytes_total", "Space of deleted files that was freed in steps", counter, float64(io.FreedBytes), nil)
	out <- newConstMetric("warren_background_unfreed_bytes", "Space that deleted files still take", gauge, float64(io.UnfreedBytes), nil)
	out <- newConstMetric("warren_background_wait_seconds_total", "Time for which flushes and deletions have paused for the log", counter, io.Waited.Seconds(), nil)
}
