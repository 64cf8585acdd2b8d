package chunk

import (
	"bytes"
	"encoding/hex"
	"errors"
	"fmt"
	"testing"
)

var subBatch = []byte{0x90, 0, 3, 0, 0, 0, 9, 0, 0, 0, 2, 'z', 'z'} // three messages, gzip

func buildChunk(first uint64, records ...Record) Chunk {
	h := Header{Kind: Wire, FilterBytes: FilterBytesMin, TimeMs: 1000, Epoch: 2, First: first}
	for _, r := range records {
		h.Entries++
		h.Records += uint32(Entry(r.Data).Records())
		h.DataBytes += uint32(len(r.Data))
	}
	return Append(nil, h, records)
}

func sampleChunk(first uint64) Chunk {
	return buildChunk(first, Record{Data: subBatch, Filter: []byte("eu")}, Record{Data: AppendEntry(nil, []byte("m"))})
}

// Stored streams must stay readable, and a replay must write the same bytes.
func TestStoredFormatIsStable(t *testing.T) {
	b := SegmentID{1, 7, 2, 3}.AppendHead(nil)
	b = AppendFooter(append(b, sampleChunk(7)...), []Mark{{7, 1000, int64(SegmentHeadBytes)}})
	const want = "57524e5354524d310000000000000001000000000000000700000000000000020000000000000003c4e19ec0e76cbb050110" +
		"000001002000000200000000000000000000500000020000000400000000000003e800000000000000020000000000000007" +
		"d92e71ac00000012000000000000000090000300000009000000027a7a000000016d57524e5354524d460000000100000000" +
		"0000000700000000000003e8000000000000002c506014d8"
	if got := hex.EncodeToString(b); got != want {
		t.Errorf("encoding = %s, want %s", got, want)
	}
}

func TestSubBatchOffsets(t *testing.T) {
	var offsets []uint64
	for offset := range sampleChunk(7).Entries() {
		offsets = append(offsets, offset)
	}
	if next := sampleChunk(7).Header().Next(); fmt.Sprint(offsets) != "[7 10]" || next != 11 {
		t.Errorf("offsets = %v, next = %d; want [7 10] and 11", offsets, next)
	}
}

func TestCheckSegmentDetectsBitFlips(t *testing.T) {
	id := SegmentID{1, 7, 2, 3}
	b := append(append(id.AppendHead(nil), sampleChunk(7)...), sampleChunk(11)...)
	b = AppendFooter(b, []Mark{{7, 1000, int64(SegmentHeadBytes)}})
	check := func() error { return CheckSegment(bytes.NewReader(b), int64(len(b)), id.String()) }
	if err := check(); err != nil {
		t.Fatal(err)
	}
	for bit := range 8 * len(b) {
		b[bit/8] ^= 1 << (bit % 8)
		if !errors.Is(check(), ErrDamaged) {
			t.Fatalf("flipping bit %d was not detected", bit)
		}
		b[bit/8] ^= 1 << (bit % 8)
	}
}

func TestCheckSegmentDetectsOffsetGap(t *testing.T) {
	id := SegmentID{First: 7}
	b := append(append(id.AppendHead(nil), sampleChunk(7)...), sampleChunk(12)...)
	if err := CheckSegment(bytes.NewReader(b), int64(len(b)), id.String()); !errors.Is(err, ErrDamaged) {
		t.Error(err)
	}
}

func TestParseTruncatedChunk(t *testing.T) {
	c := sampleChunk(0)
	for n := range len(c) {
		if _, _, err := Parse(c[:n]); err != ErrShort {
			t.Fatalf("Parse of the first %d bytes = %v, want ErrShort", n, err)
		}
	}
}

func TestFilterAccuracy(t *testing.T) {
	falsePositives := 0
	for i := range 1000 {
		c := buildChunk(0, Record{Data: subBatch, Filter: fmt.Append(nil, "region-", i)})
		if !c.Matches(Filter{Values: []string{"other", fmt.Sprint("region-", i)}}) {
			t.Fatalf("value %d does not match", i)
		}
		if c.Matches(Filter{Values: []string{fmt.Sprint("region-", i+1)}, Unfiltered: true}) {
			falsePositives++
		}
	}
	if falsePositives > 5 {
		t.Errorf("%d false positives, want at most 5", falsePositives)
	}
}

func TestFilterOnChunkWithoutFilterValues(t *testing.T) {
	c := buildChunk(0, Record{Data: subBatch})
	if c.Matches(Filter{Values: []string{"eu"}}) || !c.Matches(Filter{Values: []string{"eu"}, Unfiltered: true}) || !c.Matches(Filter{}) {
		t.Fail()
	}
}

func TestEmptyFilterValueCountsAsUnfiltered(t *testing.T) {
	c := buildChunk(0, Record{Data: subBatch, Filter: []byte{}})
	for _, unfiltered := range []bool{false, true} {
		if got := c.Matches(Filter{Values: []string{"eu"}, Unfiltered: unfiltered}); got != unfiltered {
			t.Errorf("Matches with Unfiltered=%v = %v", unfiltered, got)
		}
	}
}

func FuzzParse(f *testing.F) {
	f.Add([]byte(sampleChunk(0)))
	f.Add(AppendFooter(nil, []Mark{{}}))
	f.Fuzz(func(t *testing.T, b []byte) {
		_, _ = ParseFooter(b)
		if e, rest, ok := SplitEntry(b); ok && (len(e)+len(rest) != len(b) || len(e.Data()) >= len(e)) {
			t.Fatal("SplitEntry returned lengths that are inconsistent with the input")
		}
		if c, rest, err := Parse(b); err == nil && (len(c) != c.Header().Size() || len(c)+len(rest) != len(b)) {
			t.Fatal("Parse returned lengths that are inconsistent with the input")
		}
	})
}
