// Package transport implements raft.Transport over a node's shared connections, including snapshot
// transfers. It does not interpret entries or open groups.
//
// One Transport serves one run of a group's Raft. Because every request passes through it, it also
// enforces the rules that Raft lacks. An incoming request is checked against Health, and queued. A single
// goroutine then merges it with those that continue it (merge.go), applies the VotePromise and the Pacer, and
// passes it to Raft. Outgoing requests run on Raft's goroutines, and large ones are split (parts.go). Their
// responses feed the lease (ackTable), the CommitNotifier and Progress.
//
// Each component has its own mutex. sendAheadTracker.mu is taken before spareTracker.mu and the locks of
// package rpc. recycleQueue.mu is held during the callbacks of Recycle.
//
// Invariants:
//
//   - Requests reach Raft one at a time, in arrival order. A merged request keeps the order of its entries.
//   - A voter grants no other candidate its vote while its leader's lease may depend on its responses,
//     unless the leader has exited or is transferring leadership. A leader suspends its lease before it
//     sends TimeoutNow.
//   - A follower's commit index never passes the last entry that is known to match the leader's log.
//   - Sending entries ahead, splitting and merging requests, and delaying a spare voter change only timing,
//     never what Raft commits.
//   - A snapshot reaches Raft only when it is complete, and a group receives one at a time.
package transport
