// Package streamclient is a node's access to streams. It implements mq.Stream and mq.StreamCursor, and serves
// the cursors of other nodes from this node's replicas. It is independent of protocols and message encodings.
//
// Writes go through the outbox, and queries go to the leader. Reads use any replica, because a replica has
// only committed chunks. A cursor prefers the local replica, and switches when its replica fails or lags.
//
// Client.mu guards the open streams and the set of cursors. A cursor's read state has no lock, and belongs to
// its reader. Cursor buffers are reserved from a node-wide account (see memory.go), and a Pacer slows readers
// of old data while publishers wait for a CPU.
package streamclient
