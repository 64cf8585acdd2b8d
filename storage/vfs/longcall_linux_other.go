//go:build linux && !(amd64 || arm64)

package vfs

import "golang.org/x/sys/unix"

func (f *osFile) syncRange(off, bytes int64, flags int) error {
	return unix.SyncFileRange(int(f.Fd()), off, bytes, flags)
}

func truncate(fd uintptr, size int64) error { return unix.Ftruncate(int(fd), size) }
