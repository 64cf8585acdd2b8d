package raftlog

import (
	"bytes"
	"encoding/binary"
	"errors"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"

	"warren/internal/longtest"
)

const diskSector = 512

// tornWrite simulates an interrupted change of a file from old to next. It returns old, extended to the
// length of next. Each sector between from and to is taken from next if keep returns true.
func tornWrite(old, next []byte, from, to int, keep func() bool) []byte {
	torn := append(bytes.Clone(old), make([]byte, max(0, len(next)-len(old)))...)
	for at := from; at < min(to, len(next)); at += diskSector {
		if end := min(at+diskSector, len(next)); keep() {
			copy(torn[at:end], next[at:end])
		}
	}
	return torn
}

// A power failure during a vote leaves the old or the new vote, whichever sectors reached the disk: bbolt
// writes and syncs unreferenced pages, and then the meta page that refers to them.
func TestBoltVoteAtomicOnPowerLoss(t *testing.T) {
	votes, crashesPerVote := 12, 4
	if !longtest.Enabled() {
		votes, crashesPerVote = 2, 1
	}
	seed := rand.Uint64()
	t.Logf("seed %d", seed)
	r := rand.New(rand.NewPCG(seed, 0))
	keepRandom := func() bool { return r.IntN(2) == 0 }
	keepAll := func() bool { return true }
	dir := t.TempDir()
	path, crashPath := filepath.Join(dir, "votes"), filepath.Join(dir, "left")
	b := openTestBolt(t, path, Options{CacheBytes: -1})
	key, previousVote := raftKeys[2], []byte("nobody")
	if err := b.Set(key, previousVote); err != nil {
		t.Fatal(err)
	}
	old := readAll(t, path)
	pageBytes := int(binary.LittleEndian.Uint32(old[boltPageHeaderBytes+8:]))
	for n := range votes {
		vote := bytes.Repeat([]byte{byte(n)}, 1+r.IntN(9000))
		if err := b.Set(key, vote); err != nil {
			t.Fatal(err)
		}
		next := readAll(t, path)
		for range crashesPerVote {
			tornDataPages := tornWrite(old, next, 2*pageBytes, len(next), keepRandom)
			wantVote(t, crashPath, tornDataPages, previousVote)
			allDataPages := tornWrite(old, next, 2*pageBytes, len(next), keepAll)
			wantVote(t, crashPath, tornWrite(allDataPages, next, 0, 2*pageBytes, keepRandom), previousVote, vote)
		}
		wantVote(t, crashPath, next, vote)
		old, previousVote = next, vote
	}
}

// wantVote opens a Bolt with the given file contents, and checks that its vote is one of allowed.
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
	t.Fatalf("unexpected vote %.20q (%d bytes)", got, len(got))
}

func readAll(t *testing.T, path string) []byte {
	t.Helper()
	b, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return b
}
