package streamfile

import (
	"container/list"
	"path/filepath"
	"sync"

	"warren/storage/vfs"
)

// Cache keeps a bounded number of files open for any number of Folders. It is safe for concurrent use.
type Cache struct {
	fs      vfs.FS
	maxOpen int

	mu        sync.Mutex // never held during a read, a write or a sync
	released  sync.Cond  // on mu: a file has become idle, or was closed
	byPath    map[string]*handle
	idle      list.List // of *handle without users, the least recently used first
	openCount int       // includes evicted files that are still in use
}

type handle struct {
	vfs.File
	path     string
	users    int
	idleElem *list.Element // in Cache.idle, or nil
}

// NewCache returns a Cache that keeps at most maxOpen files open. maxOpen must be positive.
func NewCache(files vfs.FS, maxOpen int) *Cache {
	c := &Cache{fs: files, maxOpen: maxOpen, byPath: map[string]*handle{}}
	c.released.L = &c.mu
	return c
}

// FS returns the file system of the cache.
func (c *Cache) FS() vfs.FS { return c.fs }

// acquire opens a file. If all open files are in use, it waits for one. The caller must hold no other handle.
func (c *Cache) acquire(path string) (*handle, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for c.byPath[path] == nil && c.openCount >= c.maxOpen {
		if oldest := c.idle.Front(); oldest != nil {
			c.evictLocked(oldest.Value.(*handle))
		} else {
			c.released.Wait()
		}
	}
	h := c.byPath[path]
	if h == nil {
		file, err := c.fs.Edit(path)
		if err != nil {
			return nil, err
		}
		h = &handle{File: file, path: path}
		c.byPath[path] = h
		c.openCount++
	}
	c.removeFromIdleLocked(h)
	h.users++
	return h, nil
}

func (c *Cache) removeFromIdleLocked(h *handle) {
	if h.idleElem != nil {
		c.idle.Remove(h.idleElem)
		h.idleElem = nil
	}
}

func (c *Cache) release(h *handle) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if h.users--; h.users > 0 {
		return
	}
	if c.byPath[h.path] != h { // it was evicted meanwhile
		c.closeLocked(h)
		return
	}
	h.idleElem = c.idle.PushBack(h)
	c.released.Broadcast()
}

// evict removes a file from the cache, and closes it once it is not in use.
func (c *Cache) evict(path string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if h := c.byPath[path]; h != nil {
		c.evictLocked(h)
	}
}

func (c *Cache) evictDir(dir string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for path, h := range c.byPath {
		if filepath.Dir(path) == filepath.Clean(dir) {
			c.evictLocked(h)
		}
	}
}

func (c *Cache) evictLocked(h *handle) {
	delete(c.byPath, h.path)
	c.removeFromIdleLocked(h)
	if h.users == 0 {
		c.closeLocked(h)
	}
}

// closeLocked ignores the error of Close, which the file's next Sync would report too.
func (c *Cache) closeLocked(h *handle) {
	_ = h.Close()
	c.openCount--
	c.released.Broadcast()
}
