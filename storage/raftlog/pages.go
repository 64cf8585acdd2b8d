package raftlog

import "warren/storage/vfs"

// pageBuffer is the buffer in which writes are assembled. Direct I/O requires whole pages, in memory and in
// the file, so each write starts with the bytes already in the file's last partial page.
//
// Rewriting them is safe: they are identical to those on disk, and sector writes are atomic. The page cache
// would also write the whole page.
type pageBuffer struct {
	mem       []byte // page-aligned
	prefixLen int    // leading bytes of mem that equal the file's last partial page
}

// pageBufferBytesMax is the largest buffer that is kept for the next write.
const pageBufferBytesMax = 2 * batchBytesMax

// reset prepares for a file that contains only its header.
func (p *pageBuffer) reset(header []byte) {
	if p.mem == nil {
		p.mem = vfs.Pages(vfs.PageBytes)
	}
	p.prefixLen = copy(p.mem, header)
}

// appendSlice returns the empty slice to which the next write's records are appended.
func (p *pageBuffer) appendSlice() []byte { return p.mem[p.prefixLen:p.prefixLen] }

// withPrefix returns records, which were appended to appendSlice, preceded by the file's last partial page.
func (p *pageBuffer) withPrefix(records []byte) []byte {
	if len(records) > len(p.mem)-p.prefixLen { // append has reallocated
		mem := vfs.Pages(p.prefixLen + cap(records))
		copy(mem, p.mem[:p.prefixLen])
		copy(mem[p.prefixLen:], records)
		p.mem = mem
	}
	return p.mem[:p.prefixLen+len(records)]
}

// advance records that the given number of bytes were written, and keeps the new last partial page.
func (p *pageBuffer) advance(n int) {
	end := p.prefixLen + n
	last := p.mem[end-end%vfs.PageBytes : end]
	if len(p.mem) > pageBufferBytesMax {
		p.mem = vfs.Pages(vfs.PageBytes)
	}
	p.prefixLen = copy(p.mem, last)
}
