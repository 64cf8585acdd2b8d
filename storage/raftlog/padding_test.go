package raftlog

import (
	"testing"
	"testing/synctest"

	"warren/internal/simtime"
	"warren/storage/vfs"
)

// recordingFS records the end offsets of writes, and counts calls of DropCache.
type recordingFS struct {
	*vfs.Mem
	writeEnds      []int64 // excludes writes of file headers
	dropCacheCalls int
}

type recordingFile struct {
	vfs.File
	fs *recordingFS
}

func (p *recordingFS) Create(name string) (vfs.File, error) {
	f, err := p.Mem.Create(name)
	return recordingFile{f, p}, err
}

func (f recordingFile) WriteAt(b []byte, off int64) (int, error) {
	if len(b) > headerBytes {
		f.fs.writeEnds = append(f.fs.writeEnds, off+int64(len(b)))
	}
	return f.File.WriteAt(b, off)
}

func (f recordingFile) DropCache() error {
	f.fs.dropCacheCalls++
	return f.File.DropCache()
}

func TestWritesEndAtPageOrFileBoundary(t *testing.T) {
	o := walOptions(t)
	o.FileBytes = 4*vfs.PageBytes + 100
	fs := &recordingFS{Mem: vfs.NewMem()}
	w := openWAL(t, fs, o)
	defer w.Close()
	g := mustGroup(t, w, 1)
	for i := range uint64(200) {
		appendEntries(t, g, i+1, i+1, 1, int(i))
	}
	for _, end := range fs.writeEnds {
		if end%vfs.PageBytes != 0 && end != o.FileBytes {
			t.Errorf("a write ends at %d, want a page or file boundary", end)
		}
	}
	if len(fs.writeEnds) < 200 {
		t.Errorf("writes = %d, want at least 200", len(fs.writeEnds))
	}
}

// A sync takes twice as long if it must also write the metadata of new blocks. Zero-filling ahead keeps such
// syncs rare.
func TestZeroFillLimitsWritesToNewBlocks(t *testing.T) {
	o := walOptions(t)
	o.FileBytes = 64 * zeroFillBytes
	fs := &recordingFS{Mem: vfs.NewMem()}
	w := openWAL(t, fs, o)
	defer w.Close()
	g := mustGroup(t, w, 1)
	const writes = 100
	for i := range uint64(writes) {
		appendEntries(t, g, i+1, i+1, 1, 2000)
	}
	maxEnd, extendingWrites := int64(0), 0
	for _, end := range fs.writeEnds {
		if end > maxEnd {
			maxEnd = end
			extendingWrites++
		}
	}
	if limit := writes*3000/zeroFillBytes + 2; extendingWrites > limit || len(fs.writeEnds) < writes {
		t.Errorf("%d of %d writes reached new blocks, want %d at most", extendingWrites, len(fs.writeEnds), limit)
	}
}

func TestSpareFileEvictedFromPageCache(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		fs := &recordingFS{Mem: vfs.NewMem()}
		w := openWAL(t, fs, walOptions(t))
		defer w.Close()
		g := mustGroup(t, w, 1)
		appendEntries(t, g, 1, 100, 1, 200)
		if err := g.DeleteRange(1, 100); err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		// One spare may have become the prepared file.
		if spares := countSpareFiles(t, fs.Mem); spares == 0 || fs.dropCacheCalls < spares || fs.dropCacheCalls > spares+1 {
			t.Errorf("%d spare files and %d DropCache calls, want one call per file", spares, fs.dropCacheCalls)
		}
	})
}
