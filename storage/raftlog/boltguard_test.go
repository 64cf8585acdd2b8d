package raftlog

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/hashicorp/raft"
)

// bbolt panics on a corrupt page, and faults on a missing one.
func TestBoltCorruptionWhileOpenIsNotFatal(t *testing.T) {
	for _, tt := range []struct {
		name    string
		corrupt func(path string, bytes int64) error
	}{
		{"overwritten pages", func(path string, bytes int64) error {
			f, err := os.OpenFile(path, os.O_WRONLY, 0)
			if err != nil {
				return err
			}
			garbage := make([]byte, bytes-2*int64(os.Getpagesize()))
			for i := range garbage {
				garbage[i] = 0xff
			}
			_, err = f.WriteAt(garbage, 2*int64(os.Getpagesize()))
			return errors.Join(err, f.Close())
		}},
		{"truncated file", func(path string, _ int64) error { return os.Truncate(path, 2*int64(os.Getpagesize())) }},
	} {
		t.Run(tt.name, func(t *testing.T) {
			path := filepath.Join(t.TempDir(), "log")
			b := openTestBolt(t, path, uncachedBoltOptions(t))
			storeEntries(t, b, 1, 30, 1, 100)
			if err := b.SetUint64(raftKeys[0], 1); err != nil {
				t.Fatal(err)
			}
			if err := tt.corrupt(path, b.FileBytes()); err != nil {
				t.Fatal(err)
			}
			var l raft.Log
			if err := b.GetLog(7, &l); !errors.Is(err, ErrDamaged) {
				t.Fatalf("GetLog = %v, want ErrDamaged", err)
			}
			_, firstErr := b.FirstIndex()
			_, lastErr := b.LastIndex()
			_, termErr := b.GetUint64(raftKeys[0])
			for _, err := range []error{firstErr, lastErr, termErr, b.Set(raftKeys[2], []byte("me")), b.StoreLog(testEntry(31, 1, 10)), b.DeleteRange(1, 2)} {
				if !errors.Is(err, ErrDamaged) {
					t.Errorf("operation after the corruption: got %v, want ErrDamaged", err)
				}
			}
			if err := b.Close(); err != nil {
				t.Error(err)
			}
			if err := os.Remove(path); err != nil {
				t.Fatal(err)
			}
			b, err := OpenBolt(path, uncachedBoltOptions(t)) // the same process can open a new file at the path
			if err != nil {
				t.Fatal(err)
			}
			if err := b.Close(); err != nil {
				t.Error(err)
			}
		})
	}
}

func TestBoltSetRejectsCorruptFile(t *testing.T) {
	path := filepath.Join(t.TempDir(), "stable")
	b := openTestBolt(t, path, uncachedBoltOptions(t))
	if err := b.SetUint64(raftKeys[0], 1); err != nil {
		t.Fatal(err)
	}
	content, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	for at := 2 * os.Getpagesize(); at < len(content); at++ { // corrupt the type of every data page
		if at%os.Getpagesize() == 8 {
			content[at] ^= 0x40
		}
	}
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := f.WriteAt(content, 0); err != nil {
		t.Fatal(err)
	}
	if err := f.Close(); err != nil {
		t.Fatal(err)
	}
	if err := b.SetUint64(raftKeys[0], 2); !errors.Is(err, ErrDamaged) {
		t.Errorf("SetUint64 = %v, want ErrDamaged", err)
	}
}
