package segment

import (
	"bytes"
	"errors"
	"fmt"
	"path"
	"path/filepath"
	"slices"
	"sync"
	"testing"

	"warren/storage/vfs"
)

// linkFiles links the files of a saved view into a new directory.
func linkFiles(t fataler, fs vfs.FS, v *View) (folder string) {
	names, _ := fs.List("/linked")
	folder = fmt.Sprintf("/linked/%d", len(names))
	if err := fs.MkdirAll(folder); err != nil {
		t.Fatalf("link: %v", err)
	}
	for _, f := range v.Files() {
		if err := fs.Link(f.Path, filepath.Join(folder, f.Name)); err != nil {
			t.Fatalf("link: %v", err)
		}
	}
	return folder
}

// checkSaved saves and restores a view, and compares the result with the model. The store may have changed
// since the capture.
func (fx *fixture) checkSaved(t fataler, fs vfs.FS, v *View, expected model) {
	if err := v.Save(); err != nil {
		t.Fatalf("save: %v", err)
	}
	b, folder := v.AppendTo(nil), linkFiles(t, fs, v)
	owner := newFakeOwner()
	s, err := fx.folder.Restore(owner, b, folder)
	if err != nil {
		t.Fatalf("restore: %v", err)
	}
	restored := &fixture{Store: s, fake: owner, pager: fx.pager, folder: fx.folder}
	restored.checkAttrs(t, expected)
	restored.checkScan(t, expected)
	for q, msgs := range expected { // nothing has been read yet
		for seq, want := range msgs {
			if ms, known := restored.Expiry(q, seq); known && ms != want.ExpiryMs {
				t.Fatalf("queue %d seq %d, on disk: expires at %d, want %d", q, seq, ms, want.ExpiryMs)
			}
		}
	}
	count := 0
	for q, msgs := range expected {
		for seq, want := range msgs {
			got, ok := restored.fetch(q, seq)
			ms, known := restored.Expiry(q, seq)
			if !ok || !bytes.Equal(got.Body, want.Body) || !known || ms != want.ExpiryMs {
				t.Fatalf("queue %d seq %d: missing or different (found = %v): %v", q, seq, ok, owner.damaged)
			}
		}
		count += len(msgs)
	}
	s.Live(func(_, first, last uint64) bool { count -= int(last - first + 1); return true })
	if count != 0 {
		t.Fatalf("model exceeds the live messages by %d", count)
	}
	s.Close()
	fx.pager.removeUnusedFiles()
}

// After a store is drained, the writers' current files are empty, and may stay unused for a long time.
func TestEmptyCurrentFileIsRemoved(t *testing.T) {
	fs := vfs.NewMem()
	fx := newFixture(t, fs, 1<<20)
	countFiles := func() int {
		fx.pager.retireEmptyFiles()
		fx.pager.removeUnusedFiles()
		names, err := fs.List(pagedDir)
		if err != nil {
			t.Fatal(err)
		}
		return len(names)
	}
	fx.fill(1, 2000, 1000)
	fx.pageAllOut() // all but the newest
	fx.fill(2, 10, 1000)
	v := fx.View()
	if err := v.Save(); err != nil {
		t.Fatal(err)
	}
	if n := countFiles(); n != 2 {
		t.Fatalf("%d files, want the pager's and the snapshot's", n)
	}
	fx.Drop(1, 1, 1999)
	fx.Drop(2, 1, 10)
	if n := countFiles(); n != 2 {
		t.Errorf("files = %d with an open view, want 2", n)
	}
	v.Release()
	if n := countFiles(); n != 1 {
		t.Errorf("files = %d with one message, want 1", n)
	}
	if r, ok := fx.fetch(1, 2000); !ok || !bytes.Equal(r.Body, testBody(1, 2000, 1000)) {
		t.Errorf("last message is missing or differs (found = %v)", ok)
	}
	fx.Drop(1, 2000, 2000)
	if n := countFiles(); n != 0 {
		t.Errorf("files = %d without messages, want 0", n)
	}
	fx.fill(3, 2000, 1000) // written to new files
	fx.pageAllOut()
	if r, ok := fx.fetch(3, 1); !ok || !bytes.Equal(r.Body, testBody(3, 1, 1000)) {
		t.Errorf("new message is missing or differs (found = %v)", ok)
	}
}

// loadDriver continuously fills and drains a store. The owner's lock guards its fields.
type loadDriver struct {
	*fakeOwner
	cond        *sync.Cond
	store       *Store
	first, last uint64 // the live range
	limit       uint64 // upper bound of last
	stop        bool
}

// run puts and drops messages until stop is set.
func (d *loadDriver) run() {
	for {
		d.Lock()
		for d.last == d.limit && !d.stop {
			d.cond.Wait()
		}
		if d.stop {
			d.Unlock()
			return
		}
		d.last++
		d.store.Put(1, d.last, 0, 0, 0, testBody(1, d.last, 100))
		if d.store.ResidentOrPrefetch(1, d.first) && d.last%3 == 0 {
			d.store.Get(1, d.first)
			d.store.Drop(1, d.first, d.first)
			d.first++
		}
		d.cond.Broadcast()
		d.Unlock()
		d.store.folder.WaitForPageOut()
	}
}

// nextView waits until the store is close to its limit, raises the limit and captures a view.
func (d *loadDriver) nextView() (v *View, first, last uint64) {
	d.Lock()
	defer d.Unlock()
	for d.last+500 < d.limit {
		d.cond.Wait()
	}
	d.limit += 1000
	d.cond.Broadcast()
	return d.store.View(), d.first, d.last
}

// Snapshots are saved and restored while messages are put, dropped and paged out. The test checks each
// restored snapshot, and relies on the race detector to find data races.
func TestSaveConcurrentWithPaging(t *testing.T) {
	fs := vfs.NewMem()
	p := NewPager(fs, 128<<10, 1<<30, testIndexOpts, discardLogger)
	defer p.Close()
	f, err := p.Folder(pagedDir)
	if err != nil {
		t.Fatal(err)
	}
	s := &loadDriver{fakeOwner: newFakeOwner(), first: 1, limit: 1000}
	s.store, s.cond = f.NewStore(s.fakeOwner), sync.NewCond(s.fakeOwner)
	var wg sync.WaitGroup
	wg.Go(s.run) // exits when stop is set
	for range 20 {
		v, from, to := s.nextView()
		if err := v.Save(); err != nil {
			t.Fatal(err)
		}
		b, folder := v.AppendTo(nil), linkFiles(t, fs, v)
		v.Release()
		restored, err := f.Restore(s.fakeOwner, b, folder)
		if err != nil {
			t.Fatal(err)
		}
		s.checkRestoredRange(t, restored, from, to)
	}
	s.Lock()
	s.stop = true
	s.cond.Broadcast()
	s.Unlock()
	wg.Wait()
	if st := p.Stats(); s.damaged != nil || st.ChunksOut == 0 {
		t.Errorf("damaged: %v; %d chunks were paged out meanwhile", s.damaged, st.ChunksOut)
	}
}

// checkRestoredRange checks that a restored store has the messages first to last, and closes it.
func (d *loadDriver) checkRestoredRange(t *testing.T, restored *Store, first, last uint64) {
	t.Helper()
	d.Lock()
	view, next := restored.View(), first
	d.Unlock()
	err := view.Each(func(q, seq uint64, r Record) error {
		if seq != next || !bytes.Equal(r.Body, testBody(q, seq, 100)) {
			return fmt.Errorf("got message %d, want an intact message %d", seq, next)
		}
		next++
		return nil
	})
	if err != nil || next != last+1 {
		t.Fatalf("%v; restored up to %d of %d", err, next-1, last)
	}
	view.Release()
	d.Lock()
	restored.Close()
	d.Unlock()
}

func TestSavedChunksAreNotRewritten(t *testing.T) {
	fx := newFixture(t, vfs.NewMem(), 1<<20)
	fx.fill(1, 10_000, 100)
	saveAndMeasure := func() int64 {
		v := fx.View()
		defer v.Release()
		if err := v.Save(); err != nil {
			t.Fatal(err)
		}
		size := int64(0)
		for _, f := range v.Files() {
			size += f.Bytes
		}
		return size
	}
	first := saveAndMeasure()
	if again := saveAndMeasure(); again != first {
		t.Errorf("size grew from %d to %d bytes without new messages", first, again)
	}
	fx.pageAllOut()
	if got := fx.pager.Stats().ChunksOut; got != 0 {
		t.Errorf("%d chunks were written by the pager as well", got)
	}
	if fx.pager.residentBytes.Load() != 0 {
		t.Error("chunks are still in memory")
	}
	if r, ok := fx.fetch(1, 10_000); !ok || !bytes.Equal(r.Body, testBody(1, 10_000, 100)) {
		t.Error("the tail is missing or differs")
	}
	fx.Put(1, 10_001, 0, 0, 0, testBody(1, 10_001, 100))
	if grown := saveAndMeasure() - first; grown > 1000 {
		t.Errorf("one more message added %d bytes, want at most 1000", grown)
	}
}

func TestSegmentNotLinkedAfterSyncError(t *testing.T) {
	for _, op := range []vfs.Op{vfs.OpSync, vfs.OpWriteOut} { // either call may receive the writeback error, which the kernel reports only once
		t.Run(string(op), func(t *testing.T) { testNotLinkedAfterError(t, op) })
	}
}

func testNotLinkedAfterError(t *testing.T, failingOp vfs.Op) {
	fs := vfs.NewMem()
	fx, want := newFixture(t, fs, 1<<20), model{}
	fx.fill(1, 3000, 100)
	for seq := uint64(1); seq <= 3000; seq++ {
		want.put(1, seq, Record{Flags: 3, Priority: uint8(seq), ExpiryMs: int64(seq), Body: testBody(1, seq, 100)})
	}
	fx.pageAllOut()
	failedFile := fx.folder.pageWriter.current.name
	fs.Inject(func(op vfs.Op, name string) error {
		if op == failingOp && path.Base(name) == failedFile {
			return errors.New("no")
		}
		return nil
	})
	v := fx.View()
	if err := v.Save(); err == nil {
		t.Fatal("Save succeeded, want an error")
	}
	v.Release()
	fs.Inject(nil) // a second sync of the same file would succeed
	v = fx.View()
	fx.checkSaved(t, fs, v, want)
	for _, f := range v.Files() {
		if f.Name == failedFile {
			t.Error("the failed file was linked")
		}
	}
	v.Release()
}

// After a failed WriteOut, a later sync of the file might not report the error, so no snapshot may link the
// file.
func TestSegmentNotLinkedAfterFlushError(t *testing.T) {
	fs := vfs.NewMem()
	fx, want := newFixture(t, fs, 1<<20), model{}
	fx.fill(1, 3000, 100)
	for seq := uint64(1); seq <= 3000; seq++ {
		want.put(1, seq, Record{Flags: 3, Priority: uint8(seq), ExpiryMs: int64(seq), Body: testBody(1, seq, 100)})
	}
	fx.pageAllOut()
	failedFile := fx.folder.pageWriter.current.name
	failed := false
	fs.Inject(func(op vfs.Op, name string) error {
		if op != vfs.OpWriteOut || failed {
			return nil
		}
		failed = true
		return errors.New("no")
	})
	first := fx.View()
	err := first.Save()
	first.Release()
	if fs.Inject(nil); err == nil {
		t.Fatal("Save has ignored the error")
	}
	v := fx.View()
	defer v.Release()
	fx.checkSaved(t, fs, v, want)
	for _, f := range v.Files() {
		if f.Name == failedFile {
			t.Error("the failed file was linked")
		}
	}
}

// The kernel reports a writeback error only once. Save must fail even if a concurrent sync
// received the error.
func TestSaveFailsOnConcurrentFlushError(t *testing.T) {
	fs := vfs.NewMem()
	fx := newFixture(t, fs, 1<<20)
	fx.fill(1, 3000, 100)
	fx.pageAllOut()
	current := fx.folder.pageWriter.current
	v := fx.View()
	defer v.Release()
	fs.Inject(func(op vfs.Op, name string) error {
		if op == vfs.OpWriteOut && path.Base(name) == current.name {
			current.syncFailed.Store(true)
		}
		return nil
	})
	if err := v.Save(); !errors.Is(err, errSyncFailed) {
		t.Errorf("Save = %v, want errSyncFailed", err)
	}
}

func TestUnloadedViewReleasesFilesAsItIsRead(t *testing.T) {
	fs := vfs.NewMem()
	fx := newFixture(t, fs, 1<<20)
	const count = 2000
	fx.fill(1, count, 1000)
	fx.pageAllOut() // all but the newest
	fx.fill(2, 10, 1000)
	fx.Drop(1, 1, 5)
	fx.Drop(1, 7, 1500)
	v := fx.View()
	if err := v.Unload(); err != nil {
		t.Fatal(err)
	}
	if n := v.InMemory(); n != 0 {
		t.Errorf("the view holds %d bytes in memory", n)
	}
	fx.Drop(1, 1, count)
	fx.Drop(2, 1, 10)
	countFiles := func() int {
		fx.pager.retireEmptyFiles()
		fx.pager.removeUnusedFiles()
		return len(fx.folder.listFiles())
	}
	var got []uint64
	for q := range uint64(10) {
		err := Walk(0, func(seq uint64) *UncachedRead { return v.UncachedRead(q, seq) }, func(at uint64, r Record) bool {
			if !bytes.Equal(r.Body, testBody(q, at, 1000)) {
				t.Fatalf("message %d of queue %d differs", at, q)
			}
			got = append(got, q*10_000+at)
			if v.ReleaseBefore(q, at+1); countFiles() == 0 && len(got) < count-1500+10 {
				t.Fatal("the view released unread messages")
			}
			return true
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	if len(got) != 1+count-1500+10 || got[0] != 10_006 || got[1] != 11_501 || !slices.IsSorted(got) {
		t.Errorf("%d messages, the first are %d", len(got), got[:min(len(got), 2)])
	}
	v.ReleaseBefore(3, 0)
	if n := countFiles(); n != 0 {
		t.Errorf("files = %d after reading the view, want 0", n)
	}
	v.Release()
}

// A tail chunk that is drained during Save must not adopt the extent that Save wrote. Otherwise the extent's
// file would never be released.
func TestQueueDrainedDuringSaveRetainsNoFile(t *testing.T) {
	fx := newFixture(t, vfs.NewMem(), 1<<30)
	fx.pager.fileBytes = 1 << 20
	const count = 4000
	fx.fill(2, count, 1000)
	fx.pageAllOut()
	fx.fill(1, 10, 1000)
	fx.fill(3, count/3, 1000)
	v := fx.View()
	fx.owner = &nthLockOwner{fakeOwner: fx.fake, n: 2, do: func() { fx.Drop(1, 1, 10) }}
	if err := v.Save(); err != nil {
		t.Fatal(err)
	}
	fx.owner = fx.fake
	v.Release()
	fx.Drop(3, 1, count/3)
	for seq := uint64(1); seq <= count; seq++ {
		if seq%10 != 0 {
			fx.Drop(2, seq, seq)
		}
	}
	for range 100 {
		fx.pager.retireEmptyFiles()
		fx.pager.compactOneFile()
		fx.pager.removeUnusedFiles()
	}
	if onDisk, live := fx.folder.Bytes(), fx.Total(); onDisk > 4*live {
		t.Errorf("%d bytes on disk for %d live bytes", onDisk, live)
	}
}
