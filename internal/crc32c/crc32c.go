// Package crc32c computes the same checksums as hash/crc32 with Castagnoli's polynomial. It is faster
// for long data where the processor multiplies 64 bytes without carry at once. Each byte of a
// message is summed about ten times on its way through a cluster.
package crc32c

import "hash/crc32"

var table = crc32.MakeTable(crc32.Castagnoli)

// Update returns the checksum of what has the checksum sum, followed by b. That of nothing is 0.
func Update(sum uint32, b []byte) uint32 {
	sum, b = updateLong(sum, b)
	return crc32.Update(sum, table, b)
}
