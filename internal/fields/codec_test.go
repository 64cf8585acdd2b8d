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
	if c.More() {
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
