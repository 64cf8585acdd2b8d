package codec

import (
	"bytes"
	"strings"
	"testing"
)

func nestLists(depth int) []byte {
	b := []byte{Null}
	for range depth {
		list, start := Begin(nil, List)
		b = Finish(append(list, b...), start, 1)
	}
	return b
}

func sampleMap() []byte {
	b, start := Begin(AppendDescriptor(nil, 0x1234), Map)
	b = AppendLong(AppendSymbol(b, "long"), -300)
	b = AppendArray(AppendString(b, "symbols"), Symbol, "a", strings.Repeat("b", 300))
	return Finish(b, start, 4)
}

func TestDecodeDescribedMap(t *testing.T) {
	v := ValueOf(sampleMap())
	if !v.HasDescriptor(0x1234, "") {
		t.Errorf("descriptor = %v", v.Descriptor())
	}
	if n, ok := v.Lookup("long").Integer(); n != -300 || !ok {
		t.Errorf("long = %d, %v", n, ok)
	}
	if symbols := v.Lookup("symbols"); !symbols.HasSymbol("a") || symbols.HasSymbol("b") {
		t.Errorf("symbols = %v", symbols)
	}
	if absent := v.Lookup("absent"); !absent.IsNull() {
		t.Errorf("absent = %v", absent)
	}
}

func TestValidate(t *testing.T) {
	for name, c := range map[string]struct {
		input []byte
		want  error
	}{
		"map":                {sampleMap(), nil},
		"deepest":            {nestLists(DepthMax), nil},
		"too deep":           {nestLists(DepthMax + 1), ErrTooDeep},
		"empty array":        {AppendArray(nil, Symbol), nil},
		"count too high":     {[]byte{List, 2, 2, Null}, ErrMalformed},
		"count too low":      {[]byte{List, 3, 1, Null, Null}, ErrMalformed},
		"key without value":  {[]byte{Map, 2, 1, Null}, ErrMalformed},
		"unknown code":       {[]byte{List, 2, 1, 0x4f}, ErrUnknown},
		"billions of nulls":  {[]byte{Array | Wide, 0, 0, 0, 5, 255, 255, 255, 255, Null}, ErrTooMany},
		"billions of ubytes": {[]byte{Array | Wide, 0, 0, 0, 5, 255, 255, 255, 255, Ubyte}, ErrMalformed},
	} {
		if err := Validate(ValueOf(c.input)); err != c.want {
			t.Errorf("%s: got %v, want %v", name, err, c.want)
		}
	}
}

func TestDecodingDoesNotAllocate(t *testing.T) {
	b := sampleMap()
	allocs := testing.AllocsPerRun(1000, func() {
		if v := ValueOf(b); Validate(v) != nil || !v.Lookup("symbols").HasSymbol("a") {
			t.Error("decoding failed")
		}
	})
	if allocs > 0 {
		t.Errorf("%v allocations", allocs)
	}
}

func countValues(v Value) int {
	n := 1
	for item := range v.Items() {
		n += countValues(item)
	}
	return n
}

func FuzzSplit(f *testing.F) {
	f.Add(sampleMap())
	f.Add(nestLists(5))
	f.Fuzz(func(t *testing.T, b []byte) {
		v, rest, ok := Split(b)
		if !ok {
			return
		}
		if again := append(AppendValue(nil, v), rest...); !bytes.Equal(again, b) {
			t.Fatalf("encoded again as %x", again)
		}
		if Validate(v) == nil && countValues(v) > len(b)+zeroWidthItemsMax {
			t.Fatalf("%d bytes hold %d values", len(b), countValues(v))
		}
	})
}
