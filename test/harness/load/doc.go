// Package load runs publishers and consumers at every node of a cluster, records what they observe, and
// checks the record against Warren's guarantees. It is only an AMQP client, and learns about injected faults
// through Rules.
package load
