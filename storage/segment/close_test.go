package segment

import (
	"strings"
	"sync/atomic"
	"testing"

	"warren/storage/vfs"
)

type countingFS struct {
	*vfs.Mem
	open atomic.Int64
}

type countedFile struct {
	vfs.File
	open *atomic.Int64
}

func (c *countingFS) count(f vfs.File, err error) (vfs.File, error) {
	if err != nil {
		return nil, err
	}
	c.open.Add(1)
	return countedFile{f, &c.open}, nil
}

func (c *countingFS) Create(name string) (vfs.File, error) { return c.count(c.Mem.Create(name)) }
func (c *countingFS) Open(name string) (vfs.File, error)   { return c.count(c.Mem.Open(name)) }

func (f countedFile) Close() error {
	f.open.Add(-1)
	return f.File.Close()
}

// fillAndWrite puts messages. The Pager writes half of them to one file, and a snapshot the rest to another.
func (fx *fixture) fillAndWrite(t fataler, q uint64) *View {
	fx.fill(q, 500, 100)
	fx.pageAllOut()
	fx.fill(q+1, 500, 100)
	v := fx.View()
	if err := v.Save(); err != nil {
		t.Fatalf("save: %v", err)
	}
	return v
}

// A replica is closed and reopened in a running node. Its pending reads are dropped, its views stay valid,
// and its files are eventually removed.
func TestClosedFolderReleasesFiles(t *testing.T) {
	fs := &countingFS{Mem: vfs.NewMem()}
	fx := newFixture(t, fs, 1<<20)
	want := model{}
	for q := range uint64(2) {
		for seq := uint64(1); seq <= 500; seq++ {
			want.put(q+1, seq, Record{Body: testBody(q+1, seq, 100)})
		}
	}
	v := fx.fillAndWrite(t, 1)
	fx.pageAllOut()
	if fx.ResidentOrPrefetch(1, 1) {
		t.Fatal("nothing is paged out")
	}
	fx.Fetch(1, 7, func(Record) { t.Error("Fetch callback called after Close") })
	fx.Close()
	fx.folder.Close()
	f, err := fx.pager.Folder(pagedDir)
	if err != nil {
		t.Fatal(err)
	}
	owner := newFakeOwner()
	reopened := &fixture{Store: f.NewStore(owner), fake: owner, pager: fx.pager, folder: f}
	reopened.fillAndWrite(t, 1).Release()
	for fx.pager.readNext() {
	}
	if len(fx.fake.arrived) > 0 || fx.fake.damaged != nil {
		t.Errorf("old owner was notified: arrived = %v, damaged = %v", fx.fake.arrived, fx.fake.damaged)
	}
	want.checkView(t, v)
	v.Release()
	fx.pager.removeUnusedFiles()
	names, err := fs.List(pagedDir)
	if err != nil || len(names) != 2 || fs.open.Load() != 2 {
		t.Errorf("%d open files, List = %v, %v; want the two of the new folder", fs.open.Load(), names, err)
	}
	for _, name := range names {
		if strings.Contains(name, fx.folder.runID) {
			t.Errorf("%s belongs to the old folder", name)
		}
	}
	reopened.Close()
	reopened.folder.Close()
	fx.pager.removeUnusedFiles()
	if names, err = fs.List(pagedDir); err != nil || len(names) != 0 || fs.open.Load() != 0 {
		t.Errorf("after Close: %d open files, List = %v, %v; want none", fs.open.Load(), names, err)
	}
}

// A writer must not create a file in a closed folder, whose directory may belong to a new Folder.
func TestClosedFolderRejectsWrites(t *testing.T) {
	fs := &countingFS{Mem: vfs.NewMem()}
	fx := newFixture(t, fs, 1<<20)
	fx.fill(1, 10, 100)
	v := fx.View()
	w := fx.folder.borrowSnapshotWriter()
	fx.folder.Close()
	if err := w.write(1, &v.queues[0].chunks[0]); err == nil {
		t.Error("write to a closed folder succeeded")
	}
	fx.folder.returnSnapshotWriter(w)
	v.Release()
	fx.pager.removeUnusedFiles()
	if names, _ := fs.List(pagedDir); len(names) != 0 || fs.open.Load() != 0 {
		t.Errorf("%d open files, List = %v; want none", fs.open.Load(), names)
	}
}
