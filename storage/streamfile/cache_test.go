package streamfile

import (
	"errors"
	"path/filepath"
	"runtime"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"warren/storage/vfs"
)

// countingFS counts the files that are open for editing.
type countingFS struct {
	vfs.FS
	open, peak atomic.Int32
}

type countedFile struct {
	vfs.File
	fs *countingFS
}

func (c *countingFS) Edit(path string) (vfs.File, error) {
	f, err := c.FS.Edit(path)
	if err != nil {
		return nil, err
	}
	c.peak.Store(max(c.peak.Load(), c.open.Add(1))) // the Cache opens one file at a time
	return countedFile{f, c}, nil
}

func (f countedFile) Close() error {
	f.fs.open.Add(-1)
	return f.File.Close()
}

func TestFoldersShareCacheLimit(t *testing.T) {
	const maxOpen, folders, filesEach = 3, 8, 10
	files, dir := &countingFS{FS: vfs.OS{}}, t.TempDir()
	cache := NewCache(files, maxOpen)
	var wg sync.WaitGroup
	for i := range folders {
		f, err := cache.Create(filepath.Join(dir, strconv.Itoa(i)))
		if err != nil {
			t.Fatal(err)
		}
		wg.Go(func() {
			for n := range filesEach {
				if err := f.WriteAt(strconv.Itoa(n), []byte{byte(i), byte(n)}, 0); err != nil {
					t.Error(err)
				}
			}
			for n := range filesEach {
				var got [2]byte
				if err := f.ReadAt(strconv.Itoa(n), got[:], 0); err != nil || got != [2]byte{byte(i), byte(n)} {
					t.Errorf("folder %d, file %d: %v, %v", i, n, got, err)
				}
			}
			if err := f.Close(); err != nil {
				t.Error(err)
			}
		})
	}
	wg.Wait()
	if peak, left := files.peak.Load(), files.open.Load(); peak > maxOpen || left != 0 {
		t.Errorf("peak open files = %d, still open = %d; want at most maxOpen and 0", peak, left)
	}
}

// syncHookFS calls a function in each Sync of a file that is open for editing.
type syncHookFS struct {
	vfs.FS
	onSync func()
}

type syncHookFile struct {
	vfs.File
	onSync func()
}

func (s *syncHookFS) Edit(path string) (vfs.File, error) {
	f, err := s.FS.Edit(path)
	return syncHookFile{f, s.onSync}, err
}

func (f syncHookFile) Sync() error {
	f.onSync()
	return f.File.Sync()
}

func TestSyncReleasesLastHandleToWaitingReader(t *testing.T) {
	var folder *Folder
	results := make(chan error, 2)
	files := &syncHookFS{FS: vfs.OS{}, onSync: func() {
		go func() { results <- folder.ReadAt("read", make([]byte, 1), 0) }()
		for folder.mu.TryLock() { // until the reader waits for the handle
			folder.mu.Unlock()
			runtime.Gosched()
		}
	}}
	folder, err := NewCache(files, 1).Create(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(folder.WriteAt("read", []byte{1}, 0), folder.WriteAt("synced", []byte{2}, 0)); err != nil {
		t.Fatal(err)
	}
	go func() { results <- folder.Sync(File{"synced", 1}) }()
	for range 2 {
		select {
		case err := <-results:
			if err != nil {
				t.Error(err)
			}
		case <-time.After(time.Minute):
			t.Fatal("deadlock between Sync and ReadAt")
		}
	}
}
