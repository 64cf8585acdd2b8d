package buffer

import (
	"bytes"
	"testing"
)

func TestGetCapacityBounds(t *testing.T) {
	var p Pool
	for class := range numClasses {
		for _, n := range []int{classBytes(class) - 1, classBytes(class), classBytes(class) + 1} {
			b := p.Get(n)
			if len(b) != 0 || cap(b) < n || cap(b) > n+n/2 {
				t.Errorf("Get(%d): len = %d, cap = %d", n, len(b), cap(b))
			}
			p.Put(b)
		}
	}
}

// isReused reports whether Get returns a buffer that was passed to release. It retries, because sync.Pool
// drops items at random under the race detector.
func isReused(p *Pool, bytes int, release func([]byte)) bool {
	for range 100 {
		b := make([]byte, bytes)
		release(b)
		if &p.Get(bytes)[:1][0] == &b[0] {
			return true
		}
	}
	return false
}

func TestPutBufferIsReused(t *testing.T) {
	var p Pool
	if !isReused(&p, 4096, p.Put) {
		t.Error("buffer was not reused")
	}
}

func TestPutIgnoresOtherSizes(t *testing.T) {
	var p Pool
	for _, bytes := range []int{1, 4000, 2 << maxBits} {
		if isReused(&p, bytes, p.Put) {
			t.Errorf("buffer of %d bytes was reused", bytes)
		}
	}
}

func TestSharedReusedAfterLastRelease(t *testing.T) {
	for releases, want := range []bool{false, false, true} {
		var p Pool
		got := isReused(&p, 4096, func(b []byte) {
			s := p.Share(b)
			s.Hold()
			for range releases {
				s.Release()
			}
		})
		if got != want {
			t.Errorf("after %d of 2 releases: reused = %v", releases, got)
		}
	}
}

func TestGrowPreservesContent(t *testing.T) {
	for _, p := range []*Pool{nil, new(Pool)} {
		var got, want []byte
		for i := range 300 {
			extra := bytes.Repeat([]byte{byte(i)}, 100*i)
			got, want = append(p.Grow(got, len(extra)), extra...), append(want, extra...)
		}
		if !bytes.Equal(got, want) {
			t.Error("Grow changed the content")
		}
	}
}
