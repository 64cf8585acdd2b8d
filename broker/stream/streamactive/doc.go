// Package streamactive chooses the single active consumers of streams (ADR 55).
//
// A node's [Client] reports all its consumers in a stream group to that group's leader, at each
// change and once a second. The leader's [Coordinator] responds with the consumers that may be
// active, which is a lease. It keeps only the latest report of each node, in memory, so a new
// leader needs nothing from its predecessor.
package streamactive
