package raftlog

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"

	"warren/internal/longtest"
)

// dumpBolt returns the entries, term and vote of b as text.
func dumpBolt(b *Bolt) (out []string, err error) {
	first, last, err := b.bounds()
	if err != nil {
		return nil, err
	}
	for i := first; i <= last && first > 0; i++ {
		var l raft.Log
		if err := b.GetLog(i, &l); err != nil {
			return nil, err
		}
		out = append(out, describeEntry(&l))
	}
	term, err1 := b.GetUint64(raftKeys[0])
	voteTerm, err2 := b.GetUint64(raftKeys[1])
	votedFor, err3 := b.Get(raftKeys[2])
	return append(out, fmt.Sprint(term, voteTerm, string(votedFor))), errors.Join(err1, err2, err3)
}

func TestBoltBitFlipDetectedOrHarmless(t *testing.T) {
	longtest.Require(t, "syncs and verifies a real file many times")
	dir := t.TempDir()
	path := filepath.Join(dir, "log")
	b := openTestBolt(t, path, Options{CacheBytes: -1})
	for i := uint64(1); i <= 60; i++ {
		storeEntries(t, b, i, i, 1+i/20, int(i)*7)
	}
	if err := errors.Join(b.DeleteRange(1, 20), b.SetUint64(raftKeys[0], 9), b.SetUint64(raftKeys[1], 8),
		b.Set(raftKeys[2], []byte("0123456789abcdef"))); err != nil {
		t.Fatal(err)
	}
	want, err := dumpBolt(b)
	if err := errors.Join(err, b.Close()); err != nil {
		t.Fatal(err)
	}
	good, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	seed := rand.Uint64()
	r := rand.New(rand.NewPCG(seed, 0))
	detected := 0
	// Many flips hit unused pages, so the test continues until enough of them were detected.
	for n := 0; n < 30 || detected < 2 && n < 1000; n++ {
		at := r.IntN(len(good))
		for n%2 == 0 && good[at] == 0 { // most of the file is empty
			at = r.IntN(len(good))
		}
		bad := slices.Clone(good)
		bad[at] ^= 1 << r.IntN(8)
		if err := os.WriteFile(path, bad, 0o600); err != nil {
			t.Fatal(err)
		}
		b, err := OpenBolt(path, uncachedBoltOptions(t))
		if errors.Is(err, ErrDamaged) {
			detected++
			continue
		}
		if err != nil {
			t.Fatalf("seed %d, byte %d: %v", seed, at, err)
		}
		if got, err := dumpBolt(b); err != nil || !slices.Equal(got, want) {
			t.Errorf("seed %d, byte %d: undetected corruption: error %v, contents %v", seed, at, err, got)
		}
		b.Close()
	}
	if detected < 2 {
		t.Errorf("corruption detected only %d times (seed %d)", detected, seed)
	}
}

func uncachedBoltOptions(t *testing.T) Options {
	o := walOptions(t)
	o.CacheBytes = -1
	return o
}

// A file without checksums keeps its contents, and has checksums after it is opened.
func TestBoltUpgradesLegacyFile(t *testing.T) {
	path := filepath.Join(t.TempDir(), "log")
	old, err := raftboltdb.NewBoltStore(path)
	if err != nil {
		t.Fatal(err)
	}
	var want []string
	for i := uint64(5); i <= 200; i++ {
		l := testEntry(i, 3, 40)
		l.Extensions = []byte("ext")[:i%3]
		want = append(want, describeEntry(l))
		if err := old.StoreLog(l); err != nil {
			t.Fatal(err)
		}
	}
	want = append(want, "7 6someone")
	if err := errors.Join(old.SetUint64(raftKeys[0], 7), old.SetUint64(raftKeys[1], 6), old.Set(raftKeys[2], []byte("someone")), old.Close()); err != nil {
		t.Fatal(err)
	}
	for range 2 {
		b, err := OpenBolt(path, uncachedBoltOptions(t))
		if err != nil {
			t.Fatal(err)
		}
		if got, err := dumpBolt(b); err != nil || !slices.Equal(got, want) {
			t.Fatalf("%v, %v, want %v", got, err, want)
		}
		b.Close()
	}
	old, err = raftboltdb.NewBoltStore(path) // overwrite a vote without a checksum
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(old.Set(raftKeys[1], binary.BigEndian.AppendUint64(nil, 9)), old.Close()); err != nil {
		t.Fatal(err)
	}
	if _, err := OpenBolt(path, uncachedBoltOptions(t)); !errors.Is(err, ErrDamaged) {
		t.Errorf("OpenBolt with a value without a checksum = %v, want ErrDamaged", err)
	}
}

func TestBoltOpensEmptyOrMissingFile(t *testing.T) {
	dir := t.TempDir()
	empty := filepath.Join(dir, "empty")
	if err := os.WriteFile(empty, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	for _, path := range []string{empty, filepath.Join(dir, "missing")} {
		b, err := OpenBolt(path, uncachedBoltOptions(t))
		if err != nil {
			t.Fatal(err)
		}
		b.Close()
	}
	zeroedPath := filepath.Join(dir, "half")
	if err := os.WriteFile(zeroedPath, make([]byte, 100), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := OpenBolt(zeroedPath, uncachedBoltOptions(t)); !errors.Is(err, ErrDamaged) {
		t.Errorf("OpenBolt of a file of zeros = %v, want ErrDamaged", err)
	}
}
