package raftlog

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"math/bits"

	"github.com/hashicorp/raft"
)

// raft-boltdb has no checksums, so Bolt appends an 8-byte trailer to everything it stores: u32 magic and u32
// CRC-32C. In an entry it ends the Extensions, which older versions ignore. In a term or vote it follows the
// value, of which older versions read only the start.
//
// A legacy file gets checksums when it is opened, and is then marked with checksummedKey. In a marked file a
// missing trailer is corruption.
const (
	trailerBytes = 8
	trailerMagic = 0x5ea1c3c5
)

var checksummedKey = []byte("warren.sealed")

func appendTrailer(dst []byte, crc uint32) []byte {
	return binary.LittleEndian.AppendUint32(binary.LittleEndian.AppendUint32(dst, trailerMagic), crc)
}

// cutTrailer splits the trailer from b. It tolerates a few flipped bits in the magic, because the checksum
// decides whether the data is intact.
func cutTrailer(b []byte) (rest []byte, crc uint32, ok bool) {
	n := len(b) - trailerBytes
	if n < 0 || bits.OnesCount32(binary.LittleEndian.Uint32(b[n:])^trailerMagic) > 4 {
		return b, 0, false
	}
	return b[:n:n], binary.LittleEndian.Uint32(b[n+4:]), true
}

func entryChecksum(l *raft.Log, extensions []byte) uint32 {
	var head [17]byte
	binary.LittleEndian.PutUint64(head[:], l.Index)
	binary.LittleEndian.PutUint64(head[8:], l.Term)
	head[16] = byte(l.Type)
	crc := crc32.Checksum(head[:], castagnoli)
	return crc32.Update(crc32.Update(crc, castagnoli, l.Data), castagnoli, extensions)
}

// withChecksums returns copies of logs with trailers added. The copies share Data.
func withChecksums(logs []*raft.Log) []*raft.Log {
	copies := make([]raft.Log, len(logs))
	out := make([]*raft.Log, len(logs))
	for i, l := range logs {
		copies[i] = *l
		ext := append(make([]byte, 0, len(l.Extensions)+trailerBytes), l.Extensions...)
		copies[i].Extensions = appendTrailer(ext, entryChecksum(l, l.Extensions))
		out[i] = &copies[i]
	}
	return out
}

// verifyEntry verifies the entry read at index, and strips its trailer.
func verifyEntry(index uint64, l *raft.Log) error {
	ext, crc, ok := cutTrailer(l.Extensions)
	if !ok || l.Index != index || crc != entryChecksum(l, ext) {
		return fmt.Errorf("entry %d: %w", index, ErrDamaged)
	}
	if l.Extensions = ext; len(ext) == 0 {
		l.Extensions = nil
	}
	return nil
}

func valueChecksum(k, v []byte) uint32 {
	return crc32.Update(crc32.Checksum(k, castagnoli), castagnoli, v)
}

func valueWithChecksum(k, v []byte) []byte {
	return appendTrailer(append(make([]byte, 0, len(v)+trailerBytes), v...), valueChecksum(k, v))
}

func verifyValue(k, b []byte) ([]byte, error) {
	v, crc, ok := cutTrailer(b)
	if !ok || crc != valueChecksum(k, v) {
		return nil, fmt.Errorf("%s: %w", k, ErrDamaged)
	}
	return v, nil
}
