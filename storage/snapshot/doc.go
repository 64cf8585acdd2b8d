// Package snapshot implements raft.SnapshotStore. A snapshot is a directory with the state in checksummed
// blocks, a metadata file, and hard links to existing files that the state refers to. The package does not
// interpret the state or the files.
//
//	<dir>/<term %016x>-<index %016x>-<random>/state.bin  blocks: u32 bytes, u32 crc, payload
//	                                         /meta.json  a line with its checksum, then JSON
//	                                         /...        the linked files
//
// A snapshot is valid once its directory has no ".tmp" suffix. The state and metadata are synced, then the
// directory; it is then renamed, and its parent synced. A linked file is synced before it is linked, and
// stays intact when its other names are removed.
//
// A corrupt snapshot is quarantined with the suffix ".damaged", for an operator to inspect. The newest of
// these is kept until the retained number of intact snapshots are at least as recent.
//
// A Receiver stages a peer's snapshot, and transfers only the data that this node lacks; see incoming.go.
//
// Store.mu guards the pins and the state of the transfer, and serializes removal and quarantine. An open
// Reader pins its snapshot against removal.
package snapshot
