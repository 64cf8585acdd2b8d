//go:build !linux || !(amd64 || arm64)

package vfs

// thread leaves all to the caller's own.
type thread struct{}

func (*thread) write(File, []byte, int64) (written bool, err error) { return false, nil }

func (*thread) close() {}
