package raftlog

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"

	"warren/storage/vfs"
)

// killFS wraps the real file system, and kills the process at a chosen operation.
type killFS struct {
	vfs.OS
	point failPoint

	mu    sync.Mutex
	calls int // number of calls of point.op
}

// failPoint selects the n-th call of an operation, and the moment within it.
type failPoint struct {
	op   vfs.Op
	n    int
	when killMoment
}

type killMoment string

const (
	killBefore  killMoment = "before"
	killHalfway killMoment = "half" // after half of the work
	killAfter   killMoment = "after"
)

func (p failPoint) String() string { return fmt.Sprintf("%s,%d,%s", p.op, p.n, p.when) }

// parseFailPoint parses the result of String. An empty string means no fail point.
func parseFailPoint(s string) (p failPoint) {
	f := strings.Split(s, ",")
	if len(f) == 3 {
		p.op, p.when = vfs.Op(f[0]), killMoment(f[2])
		p.n, _ = strconv.Atoi(f[1])
	}
	return p
}

// runOp runs one operation. If this call is the fail point, it kills the process before or after calling do.
func (d *killFS) runOp(op vfs.Op, do func(atFailPoint bool) error) error {
	atFailPoint := false
	if op == d.point.op {
		d.mu.Lock()
		d.calls++
		atFailPoint = d.calls == d.point.n
		d.mu.Unlock()
	}
	if atFailPoint && d.point.when == killBefore {
		killSelf()
	}
	err := do(atFailPoint)
	if atFailPoint {
		killSelf()
	}
	return err
}

// killSelf terminates the process like kill -9.
func killSelf() {
	if p, err := os.FindProcess(os.Getpid()); err == nil {
		_ = p.Kill()
	}
	select {}
}

func (d *killFS) wrap(f vfs.File, err error) (vfs.File, error) {
	if err != nil {
		return nil, err
	}
	return &killFile{f, d}, nil
}

func (d *killFS) Create(name string) (f vfs.File, err error) {
	err = d.runOp(vfs.OpCreate, func(bool) (err error) { f, err = d.wrap(d.OS.Create(name)); return err })
	return f, err
}

func (d *killFS) Edit(name string) (vfs.File, error) { return d.wrap(d.OS.Edit(name)) }

func (d *killFS) Rename(from, to string) error {
	return d.runOp(vfs.OpRename, func(bool) error { return d.OS.Rename(from, to) })
}

func (d *killFS) Link(old, to string) error {
	return d.runOp(vfs.OpLink, func(bool) error { return d.OS.Link(old, to) })
}

func (d *killFS) Remove(name string) error {
	return d.runOp(vfs.OpRemove, func(atFailPoint bool) error {
		if names, err := d.OS.List(name); err == nil && atFailPoint && d.point.when == killHalfway {
			for _, child := range names[:(len(names)+1)/2] { // remove half of a directory
				if err := d.OS.Remove(filepath.Join(name, child)); err != nil {
					return err
				}
			}
			return nil
		}
		return d.OS.Remove(name)
	})
}

func (d *killFS) MkdirAll(dir string) error {
	return d.runOp(vfs.OpMkdir, func(bool) error { return d.OS.MkdirAll(dir) })
}

func (d *killFS) SyncDir(dir string) error {
	return d.runOp(vfs.OpSyncDir, func(bool) error { return d.OS.SyncDir(dir) })
}

type killFile struct {
	vfs.File
	fs *killFS
}

// writtenPart returns the part of b that is written before the kill.
func (f *killFile) writtenPart(b []byte, atFailPoint bool) []byte {
	if atFailPoint && f.fs.point.when == killHalfway {
		return b[:len(b)/2]
	}
	return b
}

func (f *killFile) Write(b []byte) (n int, err error) {
	err = f.fs.runOp(vfs.OpWrite, func(atFailPoint bool) (err error) { n, err = f.File.Write(f.writtenPart(b, atFailPoint)); return err })
	return n, err
}

func (f *killFile) WriteAt(b []byte, off int64) (n int, err error) {
	err = f.fs.runOp(vfs.OpWrite, func(atFailPoint bool) (err error) {
		n, err = f.File.WriteAt(f.writtenPart(b, atFailPoint), off)
		return err
	})
	return n, err
}

func (f *killFile) Sync() error {
	return f.fs.runOp(vfs.OpSync, func(bool) error { return f.File.Sync() })
}

func (f *killFile) SyncData() error {
	return f.fs.runOp(vfs.OpSync, func(bool) error { return f.File.SyncData() })
}

func (f *killFile) WriteOut(from, to int64) error {
	return f.fs.runOp(vfs.OpWriteOut, func(bool) error { return f.File.WriteOut(from, to) })
}

func (f *killFile) Allocate(size int64) error {
	return f.fs.runOp(vfs.OpAllocate, func(atFailPoint bool) error {
		if atFailPoint && f.fs.point.when == killHalfway {
			return f.File.Allocate(size/2 + 1)
		}
		return f.File.Allocate(size)
	})
}
