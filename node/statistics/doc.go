// Package statistics samples a node's counters and gauges, and merges the samples of all nodes for rates and
// charts. It does not know how they are displayed.
//
// Sampler owns the local samples. Its Run goroutine records them at every tick, under Sampler.mu, in stores
// with a fixed memory limit. History merges them with those of other nodes, which exchange samples only on
// request.
//
// A merged value is a sum over the nodes, and a node's samples are lost with the node. Each node therefore
// records at every tick which nodes it reached and which groups it led (clusterState). A sum is valid only if
// the responses cover these nodes and groups, and is a gap otherwise (coverageCheck). A node caches the
// complete values that it has served, so that an open chart keeps its history (servedCache).
//
// Lock order: Sampler.mu, then servedCache.mu.
package statistics
