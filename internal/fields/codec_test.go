package fields

import (
	"bytes"
	"reflect"
	"testing"
)

type sample struct {
	kind            uint8
	name            string
	id              uint32
	offset, size    int64
	isOn, isA, isB  bool
	tags            []string
	numbers         []uint64
	sizes           map[string]int64
	sinceNewRelease bool
}

func (s *sample) layout(c *Codec) {
	c.Byte(&s.kind)
	c.Require(s.kind < 10)
	c.Text(&s.name)
	c.Uint(&s.id)
	c.Int(&s.offset)
	c.UpTo(100, &s.size)
	c.Bool(&s.isOn)
	c.Flags(&s.isA, &s.isB)
	c.Texts(&s.tags)
	c.Uints(&s.numbers)
	c.Map(&s.sizes, func(name *string, size *int64) {
		c.Text(name)
		c.Int(size)
	})
	if c.Follows(true) {
		c.Bool(&s.sinceNewRelease)
	}
}

var (
	example = sample{
		kind: 9, name: "n", id: 300, offset: -1, size: 100, isOn: true, isB: true,
		tags: []string{"a", ""}, sizes: map[string]int64{"k": 1}, sinceNewRelease: true,
	}
	exampleBytes = []byte("\x09\x01n\xac\x02\x01\x64\x01\x02\x02\x01a\x00\x00\x01\x01k\x02\x01")
)

func decodeSample(b []byte) (s sample, _ error) {
	r := Read(b)
	r.Decode(s.layout)
	return s, r.Done()
}

func TestOneLayoutServesBothDirections(t *testing.T) {
	if got := Encode(nil, example.layout); !bytes.Equal(got, exampleBytes) {
		t.Errorf("encoded as %q", got)
	}
	if got, err := decodeSample(exampleBytes); err != nil || !reflect.DeepEqual(got, example) {
		t.Errorf("decoded as %+v, %v", got, err)
	}
}

func TestOnlyTheNewFieldMayBeMissing(t *testing.T) {
	for n := range exampleBytes {
		if _, err := decodeSample(exampleBytes[:n]); (err == nil) != (n == len(exampleBytes)-1) {
			t.Errorf("with %d bytes: %v", n, err)
		}
	}
}

func TestInvalidValuesAreMalformed(t *testing.T) {
	for name, c := range map[string]struct{ at, value byte }{"Require": {0, 10}, "UpTo": {6, 101}, "Flags": {8, 4}, "List": {9, 100}} {
		b := bytes.Clone(exampleBytes)
		b[c.at] = c.value
		if _, err := decodeSample(b); err == nil {
			t.Errorf("%s accepts %d", name, c.value)
		}
	}
}

type tail struct {
	id     uint64
	next   *uint64
	owners map[uint32]string
	data   []byte
	seqs   []uint64
}

func (x *tail) layout(c *Codec) {
	c.Fixed64(&x.id)
	c.Pointer(&x.next, Uint)
	c.SortedMap(&x.owners, Text)
	c.OwnBytes(&x.data)
	c.ToEnd(&x.seqs, Ascending[uint64](1))
}

func TestLayoutWithSortedFields(t *testing.T) {
	want := tail{id: 258, next: new(uint64(7)), owners: map[uint32]string{3: "c", 1: "a", 2: "b"}, data: []byte("d"), seqs: []uint64{5, 6, 9}}
	encoded := []byte("\x00\x00\x00\x00\x00\x00\x01\x02\x01\x07\x03\x01\x01a\x02\x01b\x03\x01c\x01d\x05\x01\x03")
	if got := Encode(nil, want.layout); !bytes.Equal(got, encoded) {
		t.Errorf("encoded as %q", got)
	}

	if DecodeAll(append(bytes.Clone(encoded), 0), new(tail).layout) == nil {
		t.Error("a repeated seq is accepted")
	}

	var got tail
	err := DecodeAll(encoded, got.layout)
	clear(encoded)
	if err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("decoded as %+v, %v", got, err)
	}
}
