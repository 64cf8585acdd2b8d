package identity

import (
	"encoding/json"
	"os"
	"path/filepath"
	"reflect"
	"testing"

	"warren/cluster/clustertest"
)

// A one-bit error in node.json is repaired, and a two-bit error is rejected.
func TestNodeFileBitFlipRepaired(t *testing.T) {
	dir := t.TempDir()
	i, err := Open(dir)
	clustertest.Must(t, err)
	clustertest.Must(t, i.Update(func(f *File) bool {
		f.ClusterID, f.InitialMembers, f.Bootstrapped = NewID(), []string{NewID(), NewID(), f.ID}, true
		f.Members = map[string]string{NewID(): "10.0.0.1:25672", NewID(): "host.example:25672"}
		return true
	}))
	want := *i.Get()
	clustertest.Must(t, i.Close())
	path := filepath.Join(dir, FileName)
	good, err := os.ReadFile(path)
	clustertest.Must(t, err)
	for offset := 0; offset < len(good); offset += 11 {
		corrupt := append([]byte(nil), good...)
		corrupt[offset] ^= 1 << (offset % 8)
		f, err := decodeNodeFile(corrupt)
		if err != nil {
			f = repairNodeFile(corrupt)
		}
		if f == nil {
			t.Fatalf("byte %d: not repaired: %v", offset, err)
		}
		f.Checksum = want.Checksum // a corrupt field name looks like an old file
		if !reflect.DeepEqual(*f, want) {
			t.Fatalf("byte %d: read as %+v", offset, *f)
		}
	}
	good[20] ^= 1
	clustertest.Must(t, os.WriteFile(path, good, 0o600))
	i, err = Open(dir)
	clustertest.Must(t, err)
	clustertest.Must(t, i.Close())
	if rewritten, err := os.ReadFile(path); err != nil || string(rewritten) == string(good) {
		t.Errorf("the repaired file was not written: %v", err)
	}
	good[30] ^= 1
	clustertest.Must(t, os.WriteFile(path, good, 0o600))
	if _, err := Open(dir); err == nil {
		t.Error("a file with two wrong bits was accepted")
	}
}

func TestNodeFileWithoutChecksumAccepted(t *testing.T) {
	dir := t.TempDir()
	id := NewID()
	b, err := json.Marshal(map[string]any{"id": id, "incarnation": 3})
	clustertest.Must(t, err)
	clustertest.Must(t, os.WriteFile(filepath.Join(dir, FileName), b, 0o600))
	for range 2 {
		i, err := Open(dir)
		clustertest.Must(t, err)
		if f := i.Get(); f.ID != id || f.Incarnation != 3 || f.Checksum == "" {
			t.Errorf("read as %+v", *f)
		}
		clustertest.Must(t, i.Close())
	}
}

func TestInUse(t *testing.T) {
	dir := t.TempDir()
	if InUse(dir) || InUse(filepath.Join(dir, "none")) {
		t.Error("InUse = true before locking")
	}
	lock, err := lockDir(dir)
	if err != nil {
		t.Fatal(err)
	}
	if !InUse(dir) {
		t.Error("InUse = false while locked")
	}
	lock.Close()
	if InUse(dir) {
		t.Error("InUse = true after unlocking")
	}
}
