// Package nemesis injects faults into clusters of real nodes. It kills, stops, freezes and upgrades
// processes, fills and corrupts disks, skews clocks, and drops, rejects or delays packets between nodes.
//
// The table in kinds.go lists the fault schedules. While a schedule runs, clients at every node publish and
// consume (test/harness/load), and checks.go verifies their observations against Warren's guarantees. The
// package uses AMQP, nftables and the harness. Of a node's internals it knows only the file paths.
package nemesis
