package vfs

import "unsafe"

// PageBytes is the unit of writes that go past the operating system's cache. It is a multiple
// of the sectors of all usual disks.
const PageBytes = 4 << 10

// Pages is memory of so many bytes that begins where a page does.
func Pages(bytes int) []byte {
	b := make([]byte, bytes+PageBytes)
	skip := (PageBytes - pageOffset(b)) % PageBytes
	return b[skip : skip+bytes : skip+bytes]
}

// pageOffset is how far behind the beginning of a page b begins. Go does not move what is on the heap.
func pageOffset(b []byte) int { return int(uintptr(unsafe.Pointer(unsafe.SliceData(b))) % PageBytes) }

// isPageAligned reports whether a write is whole pages, in memory and in the file.
func isPageAligned(b []byte, off int64) bool {
	return pageOffset(b) == 0 && len(b)%PageBytes == 0 && off%PageBytes == 0
}
