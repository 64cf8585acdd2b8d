//go:build !linux

package memory

import "runtime/metrics"

// Used returns the memory that the Go runtime holds. The process has almost no other anonymous memory.
func Used() (uint64, bool) {
	s := []metrics.Sample{{Name: "/memory/classes/total:bytes"}, {Name: "/memory/classes/heap/released:bytes"}}
	metrics.Read(s)
	return s[0].Value.Uint64() - s[1].Value.Uint64(), true
}

// Mapped returns the file-backed resident memory of this process. It is implemented only on Linux.
func Mapped() uint64 { return 0 }
