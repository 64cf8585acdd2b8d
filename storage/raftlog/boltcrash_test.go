package raftlog

import (
	"bytes"
	"encoding/binary"
	"errors"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"
)

const diskSector = 512

// tornWrite puts some of the sectors between from and to in which two files differ
// into the first, which is made as long as the other.
func tornWrite(old, next []byte, from, to int, keep func() bool) []byte {
	torn := append(bytes.Clone(old), make([]byte, max(0, len(next)-len(old)))...)
	for at := from; at < min(to, len(next)); at += diskSector {
		if end := min(at+diskSector, len(next)); keep() {
			copy(torn[at:end], next[at:end])
		}
	}
	return torn
}

// A power cut while a vote is stored leaves that one or the one before, whatever
// sectors of it are on disk: bbolt writes pages that nothing refers to, syncs
// them, writes the page that does, and syncs that.
func TestBoltVoteAtomicOnPowerLoss(t *testing.T) {
	votes, cuts := 12, 4
	if testing.Short() {
		votes, cuts = 2, 1
	}
	seed := rand.Uint64()
	t.Logf("seed %d", seed)
	r := rand.New(rand.NewPCG(seed, 0))
	random := func() bool { return r.IntN(2) == 0 }
	all := func() bool { return true }
	dir := t.TempDir()
	path, crashPath := filepath.Join(dir, "votes"), filepath.Join(dir, "left")
	b := openTestBolt(t, path, Options{CacheBytes: -1})
	key, before := raftKeys[2], []byte("nobody")
	if err := b.Set(key, before); err != nil {
		t.Fatal(err)
	}
	old := readAll(t, path)
	pageBytes := int(binary.LittleEndian.Uint32(old[boltPageHead+8:]))
	for n := range votes {
		vote := bytes.Repeat([]byte{byte(n)}, 1+r.IntN(9000))
		if err := b.Set(key, vote); err != nil {
			t.Fatal(err)
		}
		next := readAll(t, path)
		for range cuts {
			pages := tornWrite(old, next, 2*pageBytes, len(next), random)
			wantVote(t, crashPath, pages, before)
			whole := tornWrite(old, next, 2*pageBytes, len(next), all)
			wantVote(t, crashPath, tornWrite(whole, next, 0, 2*pageBytes, random), before, vote)
		}
		wantVote(t, crashPath, next, vote)
		old, before = next, vote
	}
}

// wantVote opens a file of those bytes.
func wantVote(t *testing.T, path string, file []byte, allowed ...[]byte) {
	t.Helper()
	if err := os.WriteFile(path, file, 0o600); err != nil {
		t.Fatal(err)
	}
	b, err := OpenBolt(path, uncachedBoltOptions(t))
	if err != nil {
		t.Fatal(err)
	}
	got, err := b.Get(raftKeys[2])
	if err := errors.Join(err, b.Close()); err != nil {
		t.Fatal(err)
	}
	for _, vote := range allowed {
		if bytes.Equal(got, vote) {
			return
		}
	}
	t.Fatalf("the vote is %.20q of %d bytes", got, len(got))
}

func readAll(t *testing.T, path string) []byte {
	t.Helper()
	b, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return b
}
