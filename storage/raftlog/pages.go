package raftlog

import "warren/storage/vfs"

// pages is the memory that a write is made in. A write goes past the operating system's cache
// only if it is whole pages, in memory as in the file. So it begins with what the file has
// already of the page in which it ends.
//
// That is safe: these bytes are the same as on disk, and a disk writes each sector whole or not
// at all. The operating system writes the whole page as well when a part of it has changed.
type pages struct {
	mem  []byte // begins where a page does
	kept int    // bytes at its beginning that the file ends with
}

// pagesBytesKept is how much memory stays for the next write.
const pagesBytesKept = 2 * batchBytesMax

// begin is for a file that has nothing but its header.
func (p *pages) begin(header []byte) {
	if p.mem == nil {
		p.mem = vfs.Pages(vfs.PageBytes)
	}
	p.kept = copy(p.mem, header)
}

// empty is where the records of the next write are to be appended.
func (p *pages) empty() []byte { return p.mem[p.kept:p.kept] }

// whole is what was appended to empty, with the beginning of its first page.
func (p *pages) whole(records []byte) []byte {
	if len(records) > len(p.mem)-p.kept { // append has moved them
		mem := vfs.Pages(p.kept + cap(records))
		copy(mem, p.mem[:p.kept])
		copy(mem[p.kept:], records)
		p.mem = mem
	}
	return p.mem[:p.kept+len(records)]
}

// advance notes that the file has so many more bytes of what whole answered.
func (p *pages) advance(bytes int) {
	end := p.kept + bytes
	last := p.mem[end-end%vfs.PageBytes : end]
	if len(p.mem) > pagesBytesKept {
		p.mem = vfs.Pages(vfs.PageBytes)
	}
	p.kept = copy(p.mem, last)
}
