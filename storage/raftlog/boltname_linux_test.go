package raftlog

import (
	"bytes"
	"encoding/binary"
	"path/filepath"
	"syscall"
	"testing"
)

// The file must get its final name by a rename. A partly created file would look corrupt, and a cluster of
// one node has no peer from which to rebuild it.
func TestBoltCreatedByRename(t *testing.T) {
	fd, err := syscall.InotifyInit1(syscall.IN_CLOEXEC | syscall.IN_NONBLOCK)
	if err != nil {
		t.Skip(err)
	}
	defer syscall.Close(fd)
	dir := t.TempDir()
	if _, err := syscall.InotifyAddWatch(fd, dir, syscall.IN_CREATE|syscall.IN_MOVED_TO); err != nil {
		t.Skip(err)
	}
	const name = "log.bolt"
	for range 2 {
		b, err := OpenBolt(filepath.Join(dir, name), walOptions(t))
		if err != nil {
			t.Fatal(err)
		}
		if err := b.Close(); err != nil {
			t.Fatal(err)
		}
	}
	var events [4096]byte
	n, err := syscall.Read(fd, events[:])
	if err != nil {
		t.Fatal(err)
	}
	renamed := 0
	for e := events[:n]; len(e) > 0; {
		end := syscall.SizeofInotifyEvent + binary.NativeEndian.Uint32(e[12:])
		if string(bytes.TrimRight(e[syscall.SizeofInotifyEvent:end], "\x00")) == name {
			if binary.NativeEndian.Uint32(e[4:])&syscall.IN_CREATE != 0 {
				t.Error("file was created under its final name")
			}
			renamed++
		}
		e = e[end:]
	}
	if renamed != 1 {
		t.Errorf("renames = %d, want 1", renamed)
	}
}
