package chunk

// Bounds of a chunk's Bloom filter.
const (
	FilterBytesMin = 16
	FilterBytesMax = 255
)

// Filter selects the chunks that may contain any of a set of filter values. The zero value selects all
// chunks.
type Filter struct {
	Values     []string
	Unfiltered bool // with Values: also select chunks that have a message whose filter value is absent or empty
}

// Matches reports whether f selects the chunk. It has false positives, and no false negatives.
func (c Chunk) Matches(f Filter) bool {
	b := bloom(c[prefixBytes:][:c[5]])
	if len(f.Values) == 0 || len(b) == 0 || f.Unfiltered && (b.has(unfilteredBit) || b.mayContain("")) {
		return true
	}
	for _, v := range f.Values {
		if b.mayContain(v) {
			return true
		}
	}
	return false
}

// bloom is a Bloom filter with two bits for each value. It is stored, so the hash must not change.
type bloom []byte

// unfilteredBit is set for messages without a filter value. No value hashes to it.
const unfilteredBit = 0

func (b bloom) add(value []byte) {
	switch {
	case len(b) == 0:
	case value == nil:
		b.set(unfilteredBit)
	default:
		first, second := b.bitPositions(value)
		b.set(first)
		b.set(second)
	}
}

func (b bloom) mayContain(value string) bool {
	first, second := b.bitPositions([]byte(value))
	return b.has(first) && b.has(second)
}

func (b bloom) set(bit uint32)      { b[bit/8] |= 1 << (bit % 8) }
func (b bloom) has(bit uint32) bool { return b[bit/8]&(1<<(bit%8)) != 0 }

func (b bloom) bitPositions(value []byte) (first, second uint32) {
	h, n := Hash(value), uint32(8*len(b)-1)
	return 1 + uint32(h)%n, 1 + uint32(h>>32)%n
}

// Hash is 64-bit FNV-1a with a final mix, which spreads values that differ only in their last byte.
func Hash[T string | []byte](value T) uint64 {
	h := uint64(14695981039346656037)
	for i := range len(value) {
		h = (h ^ uint64(value[i])) * 1099511628211
	}
	h = (h ^ h>>32) * 0xD6E8FEB86659FD93
	return h ^ h>>32
}
