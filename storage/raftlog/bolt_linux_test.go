package raftlog

import (
	"encoding/binary"
	"fmt"
	"path/filepath"
	"syscall"
	"testing"
)

// A new file's name must be durable before anything is stored in it, or a power failure would lose a vote.
func TestBoltSyncsDirAfterCreate(t *testing.T) {
	dir := t.TempDir()
	fd, err := syscall.InotifyInit1(syscall.IN_CLOEXEC | syscall.IN_NONBLOCK)
	if err != nil {
		t.Skip(err)
	}
	defer syscall.Close(fd)
	if _, err := syscall.InotifyAddWatch(fd, dir, syscall.IN_CREATE|syscall.IN_OPEN); err != nil {
		t.Skip(err)
	}
	openTestBolt(t, filepath.Join(dir, "votes"), Options{})
	var b [4096]byte
	n, err := syscall.Read(fd, b[:])
	if err != nil {
		t.Fatal(err)
	}
	created, eventMasks := false, ""
	for e := b[:n]; len(e) > 0; e = e[syscall.SizeofInotifyEvent+binary.NativeEndian.Uint32(e[12:]):] {
		mask := binary.NativeEndian.Uint32(e[4:])
		eventMasks += fmt.Sprintf(" %x", mask)
		created = created || mask&syscall.IN_CREATE != 0
		if created && mask&syscall.IN_OPEN != 0 && mask&syscall.IN_ISDIR != 0 {
			return
		}
	}
	t.Errorf("directory not opened after the file was created; events: %s", eventMasks)
}
