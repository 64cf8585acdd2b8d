// Package streamactive chooses the single active consumers of streams (ADR 55).
//
// For each Raft group of streams, a node's [Client] reports all its consumers to the group's leader, at each
// change and once a second. The leader's [Coordinator] responds with the consumers that may be active, and
// that permission expires unless a later response renews it. The Coordinator keeps only the latest report of
// each node, in memory, so a new leader needs nothing from its predecessor.
package streamactive
