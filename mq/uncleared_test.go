package mq

import (
	"bytes"
	"testing"
)

func TestUncleared(t *testing.T) {
	for _, n := range []int{0, 1, 100, 3 << 20} {
		b := Uncleared(n)
		if len(b) != 0 || cap(b) != n {
			t.Fatalf("Uncleared(%d): len = %d, cap = %d", n, len(b), cap(b))
		}
		want := bytes.Repeat([]byte{7}, n)
		got := append(b, want...)
		if !bytes.Equal(got, want) {
			t.Errorf("Uncleared(%d): content differs from the appended bytes", n)
		}
		if n > 0 && &got[0] != &b[:1][0] {
			t.Errorf("Uncleared(%d): append reallocated the slice", n)
		}
	}
}

func TestJoined(t *testing.T) {
	for _, n := range []int{0, 1, copyPieceBytes, 3*copyPieceBytes + 1} {
		part := bytes.Repeat([]byte("warren"), n)[:n]
		want := append([]byte("head"), part...)
		got := Joined(n+14, []byte("head"), part)
		if !bytes.Equal(got, want) || cap(got) != n+14 {
			t.Errorf("part of %d bytes: wrong content or capacity (len = %d, cap = %d)", n, len(got), cap(got))
		}
	}
}
