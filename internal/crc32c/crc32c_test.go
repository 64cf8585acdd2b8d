package crc32c

import (
	"fmt"
	"hash/crc32"
	"math/rand/v2"
	"testing"
)

func TestChecksumsAreThoseOfTheStandardLibrary(t *testing.T) {
	source := rand.NewChaCha8([32]byte{})
	r, data := rand.New(source), make([]byte, 1<<20)
	source.Read(data)
	check := func(n int) {
		from, before := r.IntN(len(data)-n+1), r.Uint32()
		b := data[from : from+n]
		if got, want := Update(before, b), crc32.Update(before, table, b); got != want {
			t.Fatalf("%d bytes at %d after %08x: %08x, want %08x", n, from, before, got, want)
		}
	}
	for n := range 5000 {
		check(n)
	}
	for range 200 {
		check(r.IntN(len(data)))
	}
	check(len(data))
}

func BenchmarkChecksum(b *testing.B) {
	for _, n := range []int{1 << 10, 32 << 10} {
		data := make([]byte, n)
		b.Run(fmt.Sprint("here/", n), func(b *testing.B) {
			b.SetBytes(int64(n))
			for b.Loop() {
				Update(0, data)
			}
		})
		b.Run(fmt.Sprint("standard/", n), func(b *testing.B) {
			b.SetBytes(int64(n))
			for b.Loop() {
				crc32.Update(0, table, data)
			}
		})
	}
}
