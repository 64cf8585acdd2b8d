package fields

import (
	"bytes"
	"math"
	"testing"

	"pgregory.net/rapid"
)

func TestRoundTrip(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		u, i := rapid.Uint64().Draw(t, "uint"), rapid.Int64().Draw(t, "int")
		b, s := rapid.SliceOf(rapid.Byte()).Draw(t, "bytes"), rapid.String().Draw(t, "text")
		flag, tail := rapid.Bool().Draw(t, "bool"), rapid.SliceOfN(rapid.Byte(), 1, 9).Draw(t, "tail")
		encoded := AppendUint(nil, u)
		encoded = AppendInt(encoded, i)
		encoded = AppendBytes(encoded, b)
		encoded = AppendString(encoded, s)
		encoded = AppendBool(encoded, flag)
		encoded = append(encoded, tail...)

		r := Read(encoded)
		if got := r.Uint(); got != u {
			t.Fatalf("number %d is read as %d", u, got)
		}
		if got := r.Int(); got != i {
			t.Fatalf("number %d is read as %d", i, got)
		}
		if got := r.Bytes(); !bytes.Equal(got, b) {
			t.Fatalf("%x is read as %x", b, got)
		}
		if got := r.Text(); got != s {
			t.Fatalf("%q is read as %q", s, got)
		}
		if got := r.Bool(); got != flag {
			t.Fatalf("%v is read as %v", flag, got)
		}
		if r.Done() == nil || r.Err() != nil {
			t.Fatalf("with %d bytes left: Done = %v, Err = %v; want an error and nil", len(tail), r.Done(), r.Err())
		}
		if got := r.Take(uint64(len(tail))); !bytes.Equal(got, tail) || r.Done() != nil || r.More() {
			t.Fatalf("the rest %x is read as %x, then: %v", tail, got, r.Done())
		}
		// Any truncation causes an error, and no panic.
		r = Read(encoded[:rapid.IntRange(0, len(encoded)-len(tail)-1).Draw(t, "cut")])
		r.Uint()
		r.Int()
		r.Bytes()
		r.Text()
		r.Bool()
		if r.Err() == nil || r.Done() == nil {
			t.Fatal("truncated input caused no error")
		}
	})
}

func TestReadsReturnZeroAfterError(t *testing.T) {
	for name, fail := range map[string]func(*Reader){
		"explicit Fail":        (*Reader).Fail,
		"unterminated varint":  func(r *Reader) { r.Take(3); r.Uint() },
		"count exceeds input":  func(r *Reader) { r.Count() },
		"value exceeds limit":  func(r *Reader) { r.UpTo(8) },
		"length exceeds input": func(r *Reader) { r.Take(math.MaxUint64) },
	} {
		r := Read([]byte{9, 1, 2, 0x80})
		fail(&r)
		if r.Err() == nil || r.Done() == nil || r.More() || len(r.Rest()) > 0 {
			t.Errorf("%s: Err = %v, Rest = %x", name, r.Err(), r.Rest())
		}
		if u, i, b, c := r.Uint(), r.Int(), r.Byte(), r.Count(); u != 0 || i != 0 || b != 0 || c != 0 || r.Bool() || r.Text() != "" || r.Bytes() != nil {
			t.Errorf("%s: nonzero value read after the error", name)
		}
	}
}

func TestBytesHasNoSpareCapacity(t *testing.T) {
	encoded := AppendString(AppendString(nil, "one"), "two")
	r := Read(encoded)
	_ = append(r.Bytes(), 'X', 'X')
	if got := r.Text(); got != "two" {
		t.Errorf("next field = %q, want two", got)
	}
}
