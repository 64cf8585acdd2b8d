//go:build !linux || !(amd64 || arm64)

package vfs

// thread is a stub on this platform: the caller makes the system calls itself.
type thread struct{}

func (*thread) write(File, []byte, int64) (written bool, err error) { return false, nil }

func (*thread) close() {}

// writeLong leaves the whole write to its caller, likewise.
func (*osFile) writeLong([]byte, int64) (written int, _ error) { return 0, nil }
