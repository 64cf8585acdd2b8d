// Package nemesis does to clusters what may happen to them: their processes are killed,
// stopped, frozen and replaced by other builds, disks are full or damaged, clocks differ,
// and the network between nodes is cut, refuses, loses packets or is slow. Its table of
// kinds (kinds.go) says what goes wrong in which order; clients at every node publish and
// consume meanwhile (test/harness/load), and what they saw is held against what Warren promises
// (checks.go). It knows AMQP's client side, nftables and the harness, and of the inside of
// a node only where its files are.
package nemesis
