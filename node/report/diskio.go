package report

import "warren/management/api"

func (r *Reporter) diskIO() *api.DiskIO {
	stats := r.BackgroundIO.Stats()
	io := &api.DiskIO{
		LogSyncs:     stats.LogWrites,
		LogSyncCount: stats.LogWriteCount,
		LogSyncTime:  stats.LogWriteTime,
		Kinds:        map[string]api.BackgroundWrites{},
		FreedBytes:   stats.FreedBytes,
		UnfreedBytes: stats.UnfreedBytes,
		Waited:       stats.Waited,
	}
	for kind, k := range stats.Kinds {
		io.Kinds[string(kind)] = api.BackgroundWrites(k)
	}
	return io
}
