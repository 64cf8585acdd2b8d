// Package statistics samples a node's counters and gauges, and merges the samples of all nodes for rates and
// charts. It does not know how they are displayed.
//
// Sampler owns the local samples, which form a timeline. Its Run goroutine records them at every tick, in
// stores with a fixed memory limit. History requests the samples of the other nodes, and merges them.
//
// A merged value is a sum over the nodes. Each node records at every tick which nodes it reached and which
// groups it led (clusterState). A sum is valid only if the samples cover these nodes and groups, and is a gap
// otherwise (coverageCheck).
//
// A timeline ends with its process. Every node therefore copies the changes of all other timelines after each
// tick (copySet), and merges the copies of the processes that do not respond.
//
// Lock order: Sampler.mu, then either copySet.mu or the mu of a copy.
package statistics
