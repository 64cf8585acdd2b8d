// Package cluster runs real nodes on a simulated network and simulated disks, and injects faults into
// them. It must be used inside a testing/synctest bubble.
//
// A Cluster owns its machines. A machine runs one process of a node at a time, and keeps the node's
// disk across restarts. Each injected fault is recorded as a disturbance, which lasts until the cluster
// is healthy again.
//
// Cluster.mu guards the machines, the members and the disturbances. It is acquired before the mutexes
// of the journal, the disks and the network. The bubble's clock stops while a goroutine waits for a
// mutex, so locks that are held while simulated time passes are semaphores.
package cluster
