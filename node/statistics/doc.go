// Package statistics samples a node's counters and gauges, and merges the samples of all nodes for rates and
// charts. It does not know how they are displayed.
//
// Sampler owns the local samples. Its Run goroutine records them at every tick, in stores with a fixed memory limit.
// History requests the samples of the other nodes, and merges them.
//
// A merged value is a sum over the nodes. Each node records at every tick which nodes it reached and which
// groups it led (clusterState). A sum is valid only if the samples cover these nodes and groups, and is a gap
// otherwise (coverageCheck). Samples end with their process, so the time before a restart is such a gap.
package statistics
