package segment

import (
	"bytes"
	"maps"
	"testing"

	"pgregory.net/rapid"

	"warren/internal/buffer"
)

// blockMemory returns the size of a queue's blocks.
func blockMemory(s *Store, q uint64) (n int) {
	for _, c := range s.queue(q).chunks {
		for _, b := range c.mem.blocks {
			n += len(b)
		}
	}
	return n
}

func TestShortNonEmptyQueueUsesLittleMemory(t *testing.T) {
	s := NewStore(weigh)
	for seq := uint64(1); seq <= 3*chunkSlots; seq++ {
		s.Put(1, seq, 0, 0, 0, testBody(1, seq, 1000))
		s.Drop(1, 0, max(seq, 16)-16)
		if seq%500 == 0 { // a snapshot
			s.View().Release()
		}
		if n := blockMemory(s, 1); n > 3*shortQueueBlockBytes {
			t.Fatalf("16 messages hold %d bytes after %d", n, seq)
		}
	}
}

// Block reuse must not change a live body, or one that Get or a View has returned.
func TestBlockReusePreservesReadableBodies(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		s, live, returned := NewStore(weigh), map[uint64][]byte{}, map[*[]byte][]byte{}
		pool, views := new(buffer.Pool), map[*View]map[uint64][]byte{}
		s.ShareBlocks(pool)
		sizes := rapid.SampledFrom([]int{0, 300, 1000, 20_000, bigBodyBytes - 1, bigBodyBytes})
		for seq := uint64(1); seq <= 60; seq++ {
			live[seq] = testBody(1, seq, sizes.Draw(t, "size"))
			entry := append(pool.Get(len(live[seq])), live[seq]...)
			memory := pool.Share(entry)
			s.PutFrom(Source{Memory: memory}, 1, seq, 0, 0, 0, entry)
			memory.Release()
			if rapid.IntRange(0, 9).Draw(t, "snapshot") == 0 {
				views[s.View()] = maps.Clone(live)
			}
			last := rapid.Uint64Range(1, seq).Draw(t, "some")
			first := rapid.SampledFrom([]uint64{1, last, seq + 1}).Draw(t, "first")
			if first > seq && live[last] != nil { // nothing is dropped
				r, _ := s.Get(1, last)
				returned[&r.Body] = live[last]
			}
			s.Drop(1, first, last)
			for n, want := range live {
				if first <= n && n <= last {
					delete(live, n)
				} else if r, ok := s.Peek(1, n); !ok || !bytes.Equal(r.Body, want) {
					t.Fatalf("message %d has changed after %d", n, seq)
				}
			}
		}
		for got, want := range returned {
			if !bytes.Equal(*got, want) {
				t.Fatal("a body changed after Get returned it")
			}
		}
		for v, want := range views {
			got := map[uint64][]byte{}
			err := v.Each(func(_, seq uint64, r Record) error { got[seq] = r.Body; return nil })
			if err != nil || !maps.EqualFunc(got, want, bytes.Equal) {
				t.Fatalf("a view has changed: %v", err)
			}
		}
	})
}

func TestDropReleasesBigBodySource(t *testing.T) {
	s, entry := NewStore(weigh), testBody(1, 1, bigBodyBytes)
	memory := new(buffer.Pool).Share(entry)
	s.PutFrom(Source{Memory: memory}, 1, 1, 0, 0, 0, entry)
	memory.Release()
	s.Drop(1, 1, 1)
	defer func() {
		if recover() == nil {
			t.Error("extra Release did not panic: the store still holds a reference")
		}
	}()
	memory.Release()
}

func TestBigBodiesCopiedUnderBacklog(t *testing.T) {
	s, inPlace := NewStore(weigh), 0
	for seq := uint64(1); seq <= 3*inPlaceBytes/bigBodyBytes; seq++ {
		b := testBody(1, seq, bigBodyBytes)
		s.PutFrom(Source{Bytes: 2 * bigBodyBytes}, 1, seq, 0, 0, 0, b)
		if r, _ := s.Peek(1, seq); &r.Body[0] == &b[0] {
			inPlace += bigBodyBytes
		}
	}
	if 2*inPlace != inPlaceBytes { // each body retains twice its size
		t.Errorf("%d bytes kept in place, want inPlaceBytes/2", inPlace)
	}
}

func TestBlockPoolBoundedAfterDrain(t *testing.T) {
	s := NewStore(weigh)
	for seq := uint64(1); seq <= 10*chunkSlots; seq++ {
		s.Put(1, seq, 0, 0, 0, testBody(1, seq, 1000))
	}
	s.DropQueue(1)
	if n := s.freeBlocks.bytes; n == 0 || n > freeBytesMax {
		t.Errorf("pool size = %d, want 1..freeBytesMax", n)
	}
}
