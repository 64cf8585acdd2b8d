package delta

import (
	"bytes"
	"cmp"
	"math/bits"
	"slices"
)

// hashFactor is the base of a polynomial hash, which can roll over the target one byte at a time.
const hashFactor = 0x9E3779B97F4A7C15

// matcher finds blocks of the base in the target.
type matcher struct {
	base, target []byte
	blockBytes   int
	firstWeight  uint64 // of a block's first byte in its hash
	table        []slot // by the highest bits of the hash; of several blocks, the first stays
	shift        int
}

// slot describes a block. end is its end in the base, or 0 if the slot is free.
type slot struct{ hash, end uint32 }

// refine replaces parts of the literal spans by copies of the base that are at least one block long.
func refine(spans []span, base, target []byte, blockBytes int) (refined []span) {
	blocks := uncopiedBlocks(spans, len(base), blockBytes)
	if len(blocks) == 0 {
		return spans
	}
	m := matcher{base: base, target: target, blockBytes: blockBytes, firstWeight: 1}
	for range blockBytes {
		m.firstWeight *= hashFactor
	}
	m.index(blocks)
	for _, s := range spans {
		if s.from == literal {
			refined = m.appendSplit(refined, s.start, s.end)
		} else {
			refined = append(refined, s)
		}
	}
	return refined
}

// uncopiedBlocks returns the positions of blocks in the parts of the base that no span copies.
func uncopiedBlocks(spans []span, baseBytes, blockBytes int) (blocks []uint32) {
	copies := slices.DeleteFunc(slices.Clone(spans), func(s span) bool { return s.from == literal })
	slices.SortFunc(copies, func(a, b span) int { return cmp.Compare(a.from, b.from) })
	at := 0
	for _, c := range append(copies, span{from: baseBytes}) {
		for ; at+blockBytes <= c.from; at += blockBytes {
			blocks = append(blocks, uint32(at))
		}
		at = max(at, c.from+c.end-c.start)
	}
	return blocks
}

func (m *matcher) index(blocks []uint32) {
	tableBits := bits.Len(uint(len(blocks)))
	m.table, m.shift = make([]slot, 1<<tableBits), 64-tableBits
	for _, at := range blocks {
		end := at + uint32(m.blockBytes)
		h := hashOf(m.base[at:end])
		if s := &m.table[h>>m.shift]; s.end == 0 {
			*s = slot{uint32(h), end}
		}
	}
}

func hashOf(block []byte) (h uint64) {
	for _, b := range block {
		h = (h + uint64(b)) * hashFactor
	}
	return h
}

// appendSplit appends spans that cover target[start:end].
func (m *matcher) appendSplit(spans []span, start, end int) []span {
	for start < end {
		at, from, found := m.findBlock(start, end)
		if !found {
			return append(spans, span{start, end, literal})
		}
		for at > start && from > 0 && m.target[at-1] == m.base[from-1] {
			at, from = at-1, from-1
		}
		if at > start {
			spans = append(spans, span{start, at, literal})
		}
		start = at + commonPrefix(m.target[at:end], m.base[from:])
		spans = append(spans, span{at, start, from})
	}
	return spans
}

// findBlock returns the positions, in the target and in the base, of the first indexed block in target[start:end].
func (m *matcher) findBlock(start, end int) (at, from int, found bool) {
	n := m.blockBytes
	if end-start < n {
		return 0, 0, false
	}
	h := hashOf(m.target[start : start+n])
	for at = start; ; at++ {
		s := m.table[h>>m.shift]
		from = int(s.end) - n
		if s.hash == uint32(h) && s.end != 0 && bytes.Equal(m.base[from:s.end], m.target[at:at+n]) {
			return at, from, true
		}
		if at+n == end {
			return 0, 0, false
		}
		h = (h - uint64(m.target[at])*m.firstWeight + uint64(m.target[at+n])) * hashFactor
	}
}

func commonPrefix(a, b []byte) (n int) {
	const step = 128
	limit := min(len(a), len(b))
	for n+step <= limit && bytes.Equal(a[n:n+step], b[n:n+step]) {
		n += step
	}
	for n < limit && a[n] == b[n] {
		n++
	}
	return n
}
