// Package raftlog stores Raft logs and votes on disk. It does not interpret entries.
//
// WAL holds the logs of all queue groups of a node in one sequence of files, with one fdatasync per batch
// of concurrent writes. Bolt holds one group's log or votes in a bbolt file, at the cost of two fdatasyncs
// and a few rewritten pages per write. Both guarantee that stored data either survives a crash or is
// reported as ErrDamaged. record.go describes the WAL's format, and recovery.go its recovery.
//
// # Write failures
//
// After a failed fsync the kernel drops the unwritten pages, and a retry would report them as durable.
// Raft merely steps down if StoreLogs fails, and panics if it cannot store a term. A failed write therefore
// terminates the process through Options.Fatal before Raft sees the error. The exception is a write that a
// full disk rejects: it is rolled back, nothing was acknowledged, and a retry may succeed. A term or vote
// waits for free space.
//
// # Concurrency
//
// A WAL has no writer goroutine. One submitting caller at a time is the writer, and owns the active file
// and each group's writeState. Entries become visible only after their sync. The recycler's two goroutines
// prepare new files, and release old ones strictly in order.
//
// WAL.mu guards the request queue, the groups, the list of files and the corruption state. GroupLog.mu
// guards a group's index, and tailCache.mu its cache. These locks are not nested or held during I/O.
package raftlog
