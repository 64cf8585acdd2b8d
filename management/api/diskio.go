package api

import "time"

// DiskIO describes a node's writes to its log, and the background work that yields to them.
type DiskIO struct {
	// LogSyncs is a cumulative histogram of the durations of the log's writes, by upper bound. Each includes a sync.
	LogSyncs     map[time.Duration]uint64
	LogSyncCount uint64
	LogSyncTime  time.Duration

	Kinds        map[string]BackgroundWrites
	FreedBytes   int64         // of deleted files, freed in steps
	UnfreedBytes int64         // that deleted files still take
	Waited       time.Duration // the sum of the pauses between steps
}

// BackgroundWrites counts the data of one kind of file.
type BackgroundWrites struct {
	WrittenBytes   int64
	UnflushedBytes int64 // may only be in the page cache
}
