package crc32c

import "golang.org/x/sys/cpu"

const (
	// blockBytes is what fold takes in one step.
	blockBytes = 256
	// longBytes is the least for which it is faster.
	longBytes = 4 * blockBytes
	// foldBytesMax bounds one call: Go cannot interrupt it.
	foldBytesMax = 256 << 10
)

// updateLong is Update for the beginning of b, and returns the rest.
func updateLong(sum uint32, b []byte) (uint32, []byte) {
	for len(b) >= longBytes && cpu.X86.HasAVX512F && cpu.X86.HasAVX512VPCLMULQDQ && cpu.X86.HasSSE42 {
		blocks := min(len(b), foldBytesMax) / blockBytes
		sum, b = ^fold(^sum, &b[0], blocks), b[blocks*blockBytes:]
	}
	return sum, b
}

// fold is the remainder after so many blocks, two at least.
//
//go:noescape
func fold(remainder uint32, first *byte, blocks int) uint32
