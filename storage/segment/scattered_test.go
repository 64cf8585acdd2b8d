package segment

import (
	"bytes"
	"errors"
	"testing"

	"warren/storage/vfs"
)

// await returns a message that resident requests, doing the work of the reader goroutine.
func (fx *fixture) await(resident func(q, seq uint64) bool, q, seq uint64) (Record, bool) {
	for !resident(q, seq) && fx.pager.freeMemoryForRead() && fx.pager.readNext() {
	}
	return fx.Get(q, seq)
}

func TestScatteredReaderReadsBacklogAboutTwice(t *testing.T) {
	for name, tc := range map[string]struct {
		size, keys, perKey int
		budget             int64
	}{
		"small":      {200, 64, 200, 1 << 20},
		"many keys":  {2000, 2000, 3, 8 << 20},
		"few keys":   {32000, 4, 50, 2 << 20},
		"large":      {1 << 20, 3, 3, 4 << 20},
		"no memory":  {32000, 8, 10, 1},
		"own buffer": {300 << 10, 4, 4, 4 << 20},
	} {
		t.Run(name, func(t *testing.T) {
			fs, count := vfs.NewMem(), tc.keys*tc.perKey
			fx := newFixture(t, fs, tc.budget)
			fx.fill(1, count, tc.size)
			fx.pageAllOut()
			read := func(resident func(q, seq uint64) bool, seq uint64) {
				r, _ := fx.await(resident, 1, seq)
				if !bytes.Equal(r.Body, testBody(1, seq, tc.size)) || r.ExpiryMs != int64(seq) {
					t.Fatalf("message %d is missing or differs: %v", seq, fx.fake.damaged)
				}
				used := fx.pager.Stats().HotBytes
				if used > max(tc.budget, 2*int64(tc.size)) {
					t.Fatalf("%d bytes are in memory", used)
				}
				fx.pager.pageOutToLimits()
			}
			for i := range count {
				read(fx.ResidentOrExamine, uint64(i+1))
			}
			for i := range count {
				seq := uint64(i%tc.keys*tc.perKey + i/tc.keys + 1)
				fx.Expiry(1, seq) // must not load the chunk either
				read(fx.ResidentOrFetch, seq)
				fx.Drop(1, seq, seq)
			}
			stats := fx.pager.Stats()
			if stats.BytesIn > stats.BytesOut*5/2 {
				t.Errorf("%d bytes were read for a backlog of %d", stats.BytesIn, stats.BytesOut)
			}
			fx.checkEmptied(t, fs, map[uint64]uint64{1: 0})
		})
	}
}

// newExcerptFixture returns a store with one paged-out chunk, whose sparse index is in memory.
func newExcerptFixture(t *testing.T) (*fixture, *chunk) {
	fx := newFixture(t, vfs.NewMem(), 1<<20)
	fx.fill(1, 500, 100)
	fx.pageAllOut()
	fx.await(fx.ResidentOrFetch, 1, 1)
	return fx, fx.queue(1).chunks[0]
}

func TestExcerptFollowsCompaction(t *testing.T) {
	fx, c := newExcerptFixture(t)
	fx.Drop(1, 100, 300)
	err := fx.pager.compact(fx.Store, c.file)
	r, _ := fx.await(fx.ResidentOrFetch, 1, 400)
	if err != nil || !bytes.Equal(r.Body, testBody(1, 400, 100)) {
		t.Fatalf("the message is missing or differs: %v", errors.Join(err, fx.fake.damaged))
	}
}

func TestExcerptDetectsDamage(t *testing.T) {
	for name, off := range map[string]int64{"expiry": 399*indexEntryBytes + 8, "body": 500*indexEntryBytes + 399*100} {
		fx, c := newExcerptFixture(t)
		_, err := c.file.f.WriteAt([]byte("damage"), int64(c.extentAt)*extentAlign+extentHeaderBytes+off)
		if err != nil {
			t.Fatal(err)
		}
		_, found := fx.await(fx.ResidentOrFetch, 1, 400)
		if found || !errors.Is(fx.fake.damaged, ErrDamaged) {
			t.Errorf("damaged %s: found = %v, error = %v", name, found, fx.fake.damaged)
		}
	}
}
