// Package consistency detects diverged replicas by comparing digests of their state between nodes. Replicas
// that have applied the same entries have the same state, unless a build, memory or a disk is faulty.
//
// Each node judges only its own replicas; no node can declare another faulty. The package neither inspects
// the state nor repairs a replica.
package consistency
