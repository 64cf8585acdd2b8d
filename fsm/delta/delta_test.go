package delta

import (
	"bytes"
	"math/rand/v2"
	"slices"
	"testing"

	"warren/internal/fields"
)

const testBytesMax = 1 << 24

func generate(size int, byteAt func(int) byte) []byte {
	b := make([]byte, size)
	for i := range b {
		b[i] = byteAt(i)
	}
	return b
}

// edit inserts, removes or replaces a few bytes in several places.
func edit(random *rand.Rand, b []byte, edits int) []byte {
	b = bytes.Clone(b)
	for range edits {
		at := random.IntN(len(b) + 1)
		added := generate(random.IntN(10), func(int) byte { return byte(random.Uint32()) })
		b = slices.Replace(b, at, min(len(b), at+random.IntN(10)), added...)
	}
	return b
}

func TestSizeFollowsTheEdits(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 0))
	for _, c := range []struct {
		name   string
		byteAt func(int) byte
	}{
		{"random", func(int) byte { return byte(random.Uint32()) }},
		{"constant", func(int) byte { return 0xFF }},
		{"periodic", func(i int) byte { return byte(i % 3) }},
		{"small counts", func(i int) byte { return byte(i % 4 / 3 * random.IntN(2)) }},
	} {
		base := generate(1<<20, c.byteAt)
		for _, edits := range []int{0, 1, 20, 5, 500, 5} {
			target := edit(random, base, edits)
			d := Append(nil, base, target)
			if got, ok := Apply(base, d, testBytesMax); !ok || !bytes.Equal(got, target) {
				t.Fatalf("%s: wrong result after %d edits", c.name, edits)
			}
			t.Logf("%s: %d edits take %d bytes", c.name, edits, len(d))
			if len(d) > 2000+100*edits {
				t.Error("that is too much")
			}
			base = target
		}
	}
}

func TestWrongBaseOrDamageNeverGivesAWrongResult(t *testing.T) {
	random := rand.New(rand.NewPCG(2, 0))
	for size := range 1000 {
		base := generate(size, func(int) byte { return byte(random.IntN(1 + size%7)) })
		target := edit(random, base, size%5)
		d := Append(nil, base, target)
		if got, ok := Apply(base, d, testBytesMax); !ok || !bytes.Equal(got, target) {
			t.Fatalf("size %d: wrong result", size)
		}
		if got, ok := Apply(edit(random, base, 1), d, testBytesMax); ok && !bytes.Equal(got, target) {
			t.Fatalf("size %d: accepted a wrong base", size)
		}
		if got, ok := Apply(base, edit(random, d, 1), testBytesMax); ok && !bytes.Equal(got, target) {
			t.Fatalf("size %d: accepted a damaged delta", size)
		}
	}
}

func TestSmallDeltaCannotMultiplyItsBase(t *testing.T) {
	const copies = 100
	base := generate(10_000, func(i int) byte { return byte(i % 251) })
	target := bytes.Repeat(base, copies)
	copyBase := fields.AppendUint(fields.AppendUint(nil, uint64(len(base))<<1|1), 0)
	d := append(fields.AppendUint(checksum(target), uint64(len(target))), bytes.Repeat(copyBase, copies)...)
	if got, ok := Apply(base, d, testBytesMax); ok || cap(got) > 3*len(base) {
		t.Errorf("a delta of %d bytes took %d bytes", len(d), cap(got))
	}
	if got, ok := Apply(base, Append(nil, base, target), testBytesMax); !ok || !bytes.Equal(got, target) {
		t.Error("a target that repeats its base has no valid delta")
	}
}
