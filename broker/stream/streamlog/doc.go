// Package streamlog is one node's replica of the streams of a group. It applies their messages and commands
// to the replicated state, writes the segment files, and serves reads of committed bytes.
//
// Package shard calls it to apply the log. It is independent of leadership, clients and the metadata.
package streamlog
