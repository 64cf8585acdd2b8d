//go:build !linux

package vfs

// osUnlinker frees all space at once on this platform.
type osUnlinker struct{}

// Unlink implements Unlinker.
func (osUnlinker) Unlink(name string, _ int64, _ int) ([]Unlinked, error) {
	return nil, OS{}.Remove(name)
}
