// Package background paces the disk work of a node that no client waits for, so that it does not delay the syncs of the
// Raft log. It does not know what the files contain.
//
// Storage packages use the file systems that Scheduler.Files returns, and decide what to write, sync and remove. The
// Scheduler decides when the data goes to the disk, and when the space of a removed file is freed:
//
//   - A write goes to the page cache at once, so freeing memory never waits.
//   - File.WriteOut proceeds in steps. Data that no caller flushes is flushed likewise, as it arrives.
//   - Remove removes the name at once, and frees the space in steps.
//
// The rate of the steps rises while the log's syncs are as fast as usual, and halves when one is slow. It never falls so
// far that the work accumulates. See docs/internals/adr/0109-background-io-yields-to-the-log.md.
//
// # Invariants
//
//   - Sync and SyncData are neither delayed nor skipped, so what is durable after them is as package vfs defines.
//   - A Sync reports the error of every earlier flush that the Scheduler has made on its own.
//   - A file is truncated only if it has no name and no other descriptor.
package background
