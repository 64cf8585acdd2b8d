// Package segment stores the message bodies of a group, and pages them to disk. It does not interpret
// bodies, and knows nothing of consumers or the log.
//
// A Store keeps each queue's messages in chunks of consecutive sequence numbers. A body is copied at most
// once, and memory is freed in blocks. When the stores of a node exceed the budget of their Pager, it
// writes chunks as extents to the files of the group's Folder and frees their memory. Reads are
// asynchronous: the caller requests a message, and Owner.Arrived is called when it is back in memory.
// For a caller that reads out of order, the store loads excerpts of chunks instead; see ResidentOrFetch.
// A View captures a store for a snapshot, which links the files instead of copying bodies.
//
// A message that has left its queue can stay in its chunk for a while; see Store.Keep.
//
// Queues that end with the process have a Pager of their own; see NewScratchPager.
//
// # Locks
//
// The Owner's lock guards a Store and its chunks. Callers hold it, and the Pager's writer and reader
// goroutines take it between I/O operations. Pager.mu guards the read queues, the stores and the files of
// all folders. It may be taken while an owner's lock is held, never the reverse.
//
// # Invariants
//
//   - A chunk's records and bodies are append-only, so a capture can be read without the lock.
//   - Bytes of a file below its size never change. Files are reference-counted.
//   - A Folder's files are scratch data. Only those linked into a snapshot survive a restart.
package segment
