package nemesis

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"warren/test/harness"
)

const (
	smallDiskMiB = 300 // slightly more than the log's files need
	fillerFile   = "filler"
	fillTimeout  = 4 * time.Minute
	fillInterval = 50 * time.Millisecond
)

// Disk is a small file system that is mounted on a directory until the test ends.
type Disk struct {
	t   testing.TB
	dir string
}

// SmallDisk mounts a small file system on dir. It requires root on Linux.
func SmallDisk(t testing.TB, dir string) *Disk {
	t.Helper()
	if err := os.MkdirAll(dir, 0o750); err != nil {
		t.Fatal(err)
	}
	if err := mountDisk(dir, smallDiskMiB); err != nil {
		t.Skipf("mount a small disk: %v", err)
	}
	t.Cleanup(func() {
		if err := unmount(dir); err != nil { // a node may still be exiting
			t.Error(err)
		}
	})
	return &Disk{t, dir}
}

// redirectLog moves a node's log file out of its data directory, whose disk will be filled.
func redirectLog(t testing.TB, n *harness.Node) {
	t.Helper()
	if err := os.Symlink(n.Dir()+".log", filepath.Join(n.Dir(), harness.LogFile)); err != nil {
		t.Fatal(err)
	}
}

// Fill uses up all free space.
func (d *Disk) Fill() {
	d.t.Helper()
	f, err := os.OpenFile(filepath.Join(d.dir, fillerFile), os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
	if err != nil {
		d.t.Fatal(err)
	}
	defer f.Close()
	for block := make([]byte, 1<<20); len(block) > 0; {
		n, err := f.Write(block)
		switch {
		case errors.Is(err, syscall.ENOSPC) && n == 0:
			block = block[:len(block)/2]
		case err != nil && !errors.Is(err, syscall.ENOSPC):
			d.t.Fatal(err)
		}
	}
}

// Free releases the space taken by Fill.
func (d *Disk) Free() {
	d.t.Helper()
	if err := os.Remove(filepath.Join(d.dir, fillerFile)); err != nil {
		d.t.Fatal(err)
	}
}

// FillUntilReported keeps the disk full until the node logs "disk is full". That takes a while, because the
// node's Raft log has preallocated space for some more messages.
func (d *Disk) FillUntilReported(n *harness.Node) {
	d.t.Helper()
	ticker := time.NewTicker(fillInterval)
	defer ticker.Stop()
	deadline := time.After(fillTimeout)
	for {
		d.Fill() // including space that the node has freed
		if b, err := os.ReadFile(filepath.Join(n.Dir(), harness.LogFile)); err == nil && bytes.Contains(b, []byte(`msg="disk is full"`)) {
			return
		}
		select {
		case <-ticker.C:
		case <-deadline:
			d.t.Fatalf("%s did not report a full disk within %v", n.Name(), fillTimeout)
		}
	}
}

// metadataFile is the path of the metadata log in a data directory.
const metadataFile = "groups/00000000/log.bolt"

// DamageMetadata flips a bit in each occurrence of text in a node's metadata log, which may be in use. It
// returns the original contents.
func DamageMetadata(t testing.TB, n *harness.Node, text string) (original []byte) {
	t.Helper()
	original, err := os.ReadFile(filepath.Join(n.Dir(), metadataFile))
	if err != nil {
		t.Fatal(err)
	}
	f, err := os.OpenFile(filepath.Join(n.Dir(), metadataFile), os.O_WRONLY, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	found := false
	for at := 0; ; at++ {
		next := bytes.Index(original[at:], []byte(text))
		if next < 0 {
			break
		}
		at, found = at+next, true
		if _, err := f.WriteAt([]byte{text[0] ^ 1}, int64(at)); err != nil {
			t.Fatal(err)
		}
	}
	if !found {
		t.Fatalf("%q is not in the metadata of %s", text, n.Name())
	}
	return original
}

// RepairMetadata restores a stopped node's metadata log to the contents returned by DamageMetadata.
func RepairMetadata(t testing.TB, n *harness.Node, original []byte) {
	t.Helper()
	if err := os.WriteFile(filepath.Join(n.Dir(), metadataFile), original, 0o600); err != nil {
		t.Fatal(err)
	}
}
