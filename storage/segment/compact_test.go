package segment

import (
	"bytes"
	"errors"
	"fmt"
	"path/filepath"
	"testing"

	"warren/storage/vfs"
)

func TestSparseFilesAreCompacted(t *testing.T) {
	fs := vfs.NewMem()
	fx := newFixture(t, fs, 1<<20)
	fx.pager.fileBytes = 4 << 20
	const count = 20_000
	fx.fill(1, count, 1000)
	fx.pageAllOut()
	for seq := uint64(1); seq <= count; seq++ {
		if seq%10 != 0 {
			fx.Drop(1, seq, seq)
		}
	}
	view := fx.View()
	before := len(fx.folder.files)
	for range before {
		fx.pager.compactOneFile()
	}
	fx.pager.removeUnusedFiles()
	if names, _ := fs.List(pagedDir); len(names) < before {
		t.Errorf("a file was removed while a view uses it: %v", names)
	}
	if err := view.Each(func(_, seq uint64, r Record) error {
		if !bytes.Equal(r.Body, testBody(1, seq, 1000)) {
			return fmt.Errorf("message %d differs", seq)
		}
		return nil
	}); err != nil {
		t.Error(err)
	}
	view.Release()
	fx.pager.removeUnusedFiles()
	var size int64
	for _, f := range fx.folder.files {
		size += f.size.Load()
	}
	if size > count*1000/2 {
		t.Errorf("%d bytes on disk for %d of messages", size, count*1000/10)
	}
	for seq := uint64(10); seq <= count; seq += 100 {
		if r, ok := fx.fetch(1, seq); !ok || !bytes.Equal(r.Body, testBody(1, seq, 1000)) {
			t.Fatalf("message %d is lost: %v", seq, fx.fake.damaged)
		}
	}
}

// A file is not sparse just because most of its chunks' slots were dead when it was written. Compacting it
// would gain nothing, and repeat forever.
func TestCompactionTerminates(t *testing.T) {
	fx := newFixture(t, vfs.NewMem(), 1<<20)
	fx.pager.fileBytes = 1 << 20
	const q = 1
	for seq := uint64(1); seq <= 60*1024; seq++ {
		fx.Put(q, seq, 3, 0, 0, testBody(q, seq, 200))
		if seq%10 != 0 {
			fx.Drop(q, seq, seq)
		}
		if seq%20480 == 0 {
			fx.pageAllOut()
		}
	}
	fx.pageAllOut()
	before := fx.folder.lastFileNumber.Load()
	for range 10 {
		fx.pager.compactOneFile()
		fx.pager.removeUnusedFiles()
	}
	if created := fx.folder.lastFileNumber.Load() - before; created > 0 {
		t.Errorf("compaction created %d files, want 0", created)
	}
}

func TestCompactionReportsCorruption(t *testing.T) {
	fs := vfs.NewMem()
	fx := newFixture(t, fs, 1<<20)
	fx.fill(1, 2000, 100)
	fx.pageAllOut()
	c := fx.queues[1].chunks[0]
	flipBit(t, fs, filepath.Join(pagedDir, c.file.name), int64(c.extentAt)*extentAlign+int64(c.size)-extentAlign)
	if err := fx.pager.compact(fx.Store, c.file); !errors.Is(err, ErrDamaged) || !errors.Is(fx.fake.damaged, ErrDamaged) {
		t.Errorf("compact = %v, reported error = %v; want ErrDamaged for both", err, fx.fake.damaged)
	}
}

func TestSnapshotSurvivesCompaction(t *testing.T) {
	fs := vfs.NewMem()
	fx := newFixture(t, fs, 1<<20)
	fx.pager.fileBytes = 4 << 20
	const count = 20_000
	fx.fill(1, count, 1000)
	fx.pageAllOut()
	want := model{}
	for seq := uint64(1); seq <= count; seq++ {
		if seq%10 != 0 {
			fx.Drop(1, seq, seq)
		} else {
			want.put(1, seq, Record{Flags: 3, Priority: uint8(seq), ExpiryMs: int64(seq), Body: testBody(1, seq, 1000)})
		}
	}
	v := fx.View()
	if err := v.Save(); err != nil {
		t.Fatal(err)
	}
	b, folder := v.AppendTo(nil), linkFiles(t, fs, v)
	v.Release()
	before := len(fx.folder.listFiles())
	for range 2 * before {
		fx.pager.compactOneFile()
		fx.pager.removeUnusedFiles()
	}
	if after := len(fx.folder.listFiles()); after >= before {
		t.Fatalf("files = %d after compaction, want fewer than %d", after, before)
	}
	owner := newFakeOwner()
	s, err := fx.folder.Restore(owner, b, folder)
	if err != nil {
		t.Fatal(err)
	}
	restored := &fixture{Store: s, fake: owner, pager: fx.pager, folder: fx.folder}
	restored.checkScan(t, want)
	for seq := range want[1] {
		if r, ok := restored.fetch(1, seq); !ok || !bytes.Equal(r.Body, want[1][seq].Body) {
			t.Fatalf("message %d is lost: %v", seq, owner.damaged)
		}
	}
}

// nthLockOwner calls do when its lock is taken for the n-th time.
type nthLockOwner struct {
	*fakeOwner
	n  int
	do func()
}

func (o *nthLockOwner) Lock() {
	o.fakeOwner.Lock()
	if o.n--; o.n == 0 {
		o.do()
	}
}

func TestPutDuringCompactionOfTail(t *testing.T) {
	fx := newFixture(t, vfs.NewMem(), 1<<20)
	fx.fill(1, 10, 1000)
	v := fx.View()
	if err := v.Save(); err != nil {
		t.Fatalf("save: %v", err)
	}
	v.Release()
	saved := fx.queues[1].tail().file
	fx.owner = &nthLockOwner{fakeOwner: fx.fake, n: 2, do: func() { fx.Put(1, 11, 3, 0, 0, testBody(1, 11, 1000)) }}
	if err := fx.pager.compact(fx.Store, saved); err != nil {
		t.Fatalf("compact: %v", err)
	}
	fx.pageAllOut()
	if r, ok := fx.fetch(1, 11); !ok || !bytes.Equal(r.Body, testBody(1, 11, 1000)) || fx.fake.damaged != nil {
		t.Errorf("message put during compaction: found = %v, damaged: %v", ok, fx.fake.damaged)
	}
}
