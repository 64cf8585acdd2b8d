package raftgroup

import (
	"encoding/binary"
	"path/filepath"
	"syscall"
	"testing"

	"warren/cluster/clustertest"
)

// A power cut must not lose a vote with its directory, so the whole path must be durable before the vote.
func TestGroupDirectoriesAreSynced(t *testing.T) {
	fd, err := syscall.InotifyInit1(syscall.IN_CLOEXEC | syscall.IN_NONBLOCK)
	if err != nil {
		t.Skip(err)
	}
	defer syscall.Close(fd)
	data := t.TempDir()
	if _, err := syscall.InotifyAddWatch(fd, data, syscall.IN_CREATE|syscall.IN_OPEN); err != nil {
		t.Skip(err)
	}
	env := Environment{Node: "a", Folder: Folder(filepath.Join(data, "groups")), Fatal: func(err error) { t.Error(err) }}
	s, err := openStores(env, testGroup, true, quietLog())
	clustertest.Must(t, err)
	clustertest.Must(t, s.close())
	var b [4096]byte
	n, err := syscall.Read(fd, b[:])
	clustertest.Must(t, err)
	created := false
	for e := b[:n]; len(e) > 0; e = e[syscall.SizeofInotifyEvent+binary.NativeEndian.Uint32(e[12:]):] {
		mask, named := binary.NativeEndian.Uint32(e[4:]), binary.NativeEndian.Uint32(e[12:]) > 0
		created = created || mask&syscall.IN_CREATE != 0
		if created && !named && mask&syscall.IN_OPEN != 0 {
			return
		}
	}
	t.Errorf("%s was not opened for a sync after %s was created in it", data, "groups")
}
