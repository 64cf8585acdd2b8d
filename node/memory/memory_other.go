//go:build !linux

package memory

import "runtime/metrics"

// Used is the memory that Go has from the system: this process has next to none
// besides that no file can give back.
func Used() (uint64, bool) {
	s := []metrics.Sample{{Name: "/memory/classes/total:bytes"}, {Name: "/memory/classes/heap/released:bytes"}}
	metrics.Read(s)
	return s[0].Value.Uint64() - s[1].Value.Uint64(), true
}

// Mapped is how much of files this process has in memory. Only Linux is asked for that.
func Mapped() uint64 { return 0 }
