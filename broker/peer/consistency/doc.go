// Package consistency compares what the replicas of a group have come to between nodes.
// Those that have applied the same entries are in the same state, unless something is
// broken: a build, a memory chip, a disk.
//
// It does not know what is in a state, only digests of it, nor what becomes of a replica
// that is wrong.
package consistency
