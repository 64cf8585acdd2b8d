package raftlog

import (
	"bytes"
	"sync"
	"sync/atomic"
	"testing"
	"unsafe"

	"github.com/hashicorp/raft"

	"warren/internal/testwait"
	"warren/storage/vfs"
)

// directIOFS counts the writes that could not use direct I/O. While stale is set, reads return zeros;
// DropCache clears it.
type directIOFS struct {
	*vfs.Mem
	bufferedWrites atomic.Int32
	stale          atomic.Bool
}

type directIOFile struct {
	vfs.File
	fs     *directIOFS
	bypass bool
}

func (b *directIOFS) Create(name string) (vfs.File, error) {
	f, err := b.Mem.Create(name)
	return &directIOFile{File: f, fs: b}, err
}

func (b *directIOFS) Edit(name string) (vfs.File, error) {
	f, err := b.Mem.Edit(name)
	return &directIOFile{File: f, fs: b}, err
}

func (f *directIOFile) BypassCache() { f.bypass = true }

func (f *directIOFile) WriteAt(b []byte, off int64) (int, error) {
	aligned := (uintptr(unsafe.Pointer(&b[0]))|uintptr(len(b))|uintptr(off))%vfs.PageBytes == 0
	if len(b) != headerBytes && !(aligned && f.bypass) {
		f.fs.bufferedWrites.Add(1)
	}
	return f.File.WriteAt(b, off)
}

func (f *directIOFile) ReadAt(b []byte, off int64) (int, error) {
	if f.fs.stale.Load() {
		clear(b)
		return len(b), nil
	}
	return f.File.ReadAt(b, off)
}

func (f *directIOFile) DropCache() error {
	f.fs.stale.Store(false)
	return nil
}

// dataSize returns entry sizes below and above a page, some of which outgrow the write buffer.
func dataSize(index uint64) int { return int(index*index*37) % (5 * vfs.PageBytes) }

func TestAllWritesUseDirectIO(t *testing.T) {
	o := walOptions(t)
	o.FileBytes = 64 * vfs.PageBytes
	fs := &directIOFS{Mem: vfs.NewMem()}
	for range 2 { // the second run recycles files of the first
		w := openWAL(t, fs, o)
		fs.bufferedWrites.Store(0) // ignore recovery's rewrite of the last batch
		g, files := mustGroup(t, w, 1), w.Stats().Files
		if err := g.DeleteRange(1, 200); err != nil {
			t.Fatal(err)
		}
		testwait.For(t, "a file to be released", func() bool { return files == 1 || w.Stats().Files < files })
		for i := uint64(1); i <= 200; i++ {
			appendEntries(t, g, i, i, 1, dataSize(i))
		}
		if err := w.Close(); err != nil {
			t.Fatal(err)
		}
	}
	if n := fs.bufferedWrites.Load(); n > 0 {
		t.Errorf("%d writes went through the cache", n)
	}
}

func TestWritePreservesPartialPage(t *testing.T) {
	o := walOptions(t)
	o.FileBytes = 4 * pageBufferBytesMax
	fs := vfs.NewMem()
	w := openWAL(t, fs, o)
	defer w.Close()
	g := mustGroup(t, w, 1)
	for i, size := range []int{10, 5000, 10, pageBufferBytesMax + 1, 10, 10} { // the buffer grows and is then released
		appendEntries(t, g, uint64(i+1), uint64(i+1), 1, size)
	}
	recovered := openWAL(t, fs.Crash(vfs.LoseAll), o)
	defer recovered.Close()
	if got := logContents(t, mustGroup(t, recovered, 1)); len(got) != 6 {
		t.Errorf("log after a power failure = %v, want 6 entries", got)
	}
}

func TestStaleCachedPageIsNotCorruption(t *testing.T) {
	o := walOptions(t)
	o.CacheBytes = -1
	fs := &directIOFS{Mem: vfs.NewMem()}
	w := openWAL(t, fs, o)
	defer w.Close()
	g := mustGroup(t, w, 1)
	appendEntries(t, g, 1, 1, 1, 100)
	for name, get := range map[string]func(uint64, *raft.Log) error{"GetLog": g.GetLog, "GetHead": g.GetHead} {
		fs.stale.Store(true)
		if err := get(1, new(raft.Log)); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
	crashedFS := &directIOFS{Mem: fs.Crash(vfs.LoseAll)}
	crashedFS.stale.Store(true)
	recovered := openWAL(t, crashedFS, o)
	defer recovered.Close()
	if got := logContents(t, mustGroup(t, recovered, 1)); len(got) != 1 {
		t.Errorf("recovered %v, want 1 entry", got)
	}
}

// Reads use the page cache, whose read-ahead overlaps concurrent direct writes.
func TestReadDuringDirectWritesOnRealDisk(t *testing.T) {
	o := walOptions(t)
	o.FileBytes, o.CacheBytes = 1<<20, -1
	w, err := OpenWAL(vfs.OS{}, t.TempDir(), o)
	if err != nil {
		t.Fatal(err)
	}
	defer w.Close()
	const entries = 200
	g, stored := mustGroup(t, w, 1), make(chan uint64, entries)
	var wg sync.WaitGroup
	defer wg.Wait()
	defer close(stored)
	wg.Go(func() {
		for i := range stored {
			var l raft.Log
			if err := g.GetLog(i, &l); err != nil || !bytes.Equal(l.Data, testEntry(i, 1, dataSize(i)).Data) {
				t.Errorf("entry %d differs from the stored entry: %v", i, err)
			}
		}
	})
	for i := uint64(1); i <= entries; i++ {
		appendEntries(t, g, i, i, 1, dataSize(i))
		stored <- i
	}
}
