package raftlog

import "warren/storage/vfs"

// pageBuffer is the memory that a write is made in. A write goes past the operating system's cache
// only if it is whole pages, in memory as in the file. So it begins with what the file has
// already of the page in which it ends.
//
// That is safe: these bytes are the same as on disk, and a disk writes each sector whole or not
// at all. The operating system writes the whole page as well when a part of it has changed.
type pageBuffer struct {
	mem       []byte // begins where a page does
	prefixLen int    // bytes at its beginning that the file ends with
}

// pageBufferBytesMax is how much memory stays for the next write.
const pageBufferBytesMax = 2 * batchBytesMax

// reset is for a file that has nothing but its header.
func (p *pageBuffer) reset(header []byte) {
	if p.mem == nil {
		p.mem = vfs.Pages(vfs.PageBytes)
	}
	p.prefixLen = copy(p.mem, header)
}

// appendSlice is where the records of the next write are to be appended.
func (p *pageBuffer) appendSlice() []byte { return p.mem[p.prefixLen:p.prefixLen] }

// withPrefix is what was appended to empty, with the beginning of its first page.
func (p *pageBuffer) withPrefix(records []byte) []byte {
	if len(records) > len(p.mem)-p.prefixLen { // append has moved them
		mem := vfs.Pages(p.prefixLen + cap(records))
		copy(mem, p.mem[:p.prefixLen])
		copy(mem[p.prefixLen:], records)
		p.mem = mem
	}
	return p.mem[:p.prefixLen+len(records)]
}

// advance notes that the file has so many more bytes of what whole answered.
func (p *pageBuffer) advance(bytes int) {
	end := p.prefixLen + bytes
	last := p.mem[end-end%vfs.PageBytes : end]
	if len(p.mem) > pageBufferBytesMax {
		p.mem = vfs.Pages(vfs.PageBytes)
	}
	p.prefixLen = copy(p.mem, last)
}
