package vfs

import "unsafe"

// PageBytes is the unit of direct I/O. It is a multiple of all common sector sizes.
const PageBytes = 4 << 10

// Pages returns a page-aligned buffer of the given length.
func Pages(bytes int) []byte {
	b := make([]byte, bytes+PageBytes)
	skip := (PageBytes - pageOffset(b)) % PageBytes
	return b[skip : skip+bytes : skip+bytes]
}

// pageOffset returns the offset of b within its memory page. It is stable, because Go does not move heap
// objects.
func pageOffset(b []byte) int { return int(uintptr(unsafe.Pointer(unsafe.SliceData(b))) % PageBytes) }

// isPageAligned reports whether a write covers whole pages, both in memory and in the file.
func isPageAligned(b []byte, off int64) bool {
	return pageOffset(b) == 0 && len(b)%PageBytes == 0 && off%PageBytes == 0
}
