package segment

import (
	"bytes"
	"errors"
	"path"
	"testing"

	"warren/internal/longtest"
	"warren/storage/vfs"
)

// Each byte of a linked segment is corrupted in turn. Every message is either intact, or missing with
// corruption reported.
func TestLinkedSegmentBitFlipIsDetected(t *testing.T) {
	fs := vfs.NewMem()
	rep, err := newReplica(fs)
	if err != nil {
		t.Fatal(err)
	}
	rep.fill(1, 5, 40)
	if err := rep.snapshot(func() {}); err != nil {
		t.Fatal(err)
	}
	list, _ := rep.snapshots.List()
	files, err := rep.snapshots.Files(list[0].ID)
	if err != nil || len(files) != 1 {
		t.Fatalf("files %v, %v", files, err)
	}
	name := path.Join(snapshotsDir, list[0].ID, files[0].Name)
	detected := 0
	for at := range files[0].Bytes {
		flipBit(t, fs, name, at)
		restarted, err := newReplica(fs)
		if err == nil {
			err = restarted.restore()
		}
		if err != nil {
			if detected++; !errors.Is(err, ErrDamaged) {
				t.Fatalf("byte %d: %v", at, err)
			}
			flipBit(t, fs, name, at)
			continue
		}
		for seq := uint64(1); seq <= 5; seq++ {
			got, ok := restarted.fetch(1, seq)
			if ok && (!bytes.Equal(got.Body, testBody(1, seq, 40)) || got.ExpiryMs != int64(seq)) {
				t.Fatalf("byte %d: a wrong message was served", at)
			}
			if !ok && !errors.Is(restarted.fake.damaged, ErrDamaged) {
				t.Fatalf("byte %d: message %d is missing, but no corruption was reported", at, seq)
			}
		}
		if restarted.fake.damaged != nil {
			detected++
		}
		flipBit(t, fs, name, at)
	}
	if used := fileHeaderBytes + extentHeaderBytes + 5*(indexEntryBytes+40); detected < used {
		t.Errorf("corruption was detected in only %d of %d bytes", detected, used)
	}
}

func flipBit(t fataler, fs vfs.FS, name string, at int64) {
	f, err := fs.Edit(name)
	if err != nil {
		t.Fatalf("flip: %v", err)
	}
	var b [1]byte
	if _, err := f.ReadAt(b[:], at); err != nil {
		t.Fatalf("flip: %v", err)
	}
	b[0] ^= 0x10
	if _, err := f.WriteAt(b[:], at); err != nil {
		t.Fatalf("flip: %v", err)
	}
}

// If a chunk's large messages are dropped while it is paged out, its size is overestimated. After compaction
// its extent may be less than half of the estimate.
func TestRestoreOverestimatedChunk(t *testing.T) {
	fs := vfs.NewMem()
	fx, want := newFixture(t, fs, 1<<20), model{}
	sizes := []int{3000, 3000, 3000, 0}
	for i, size := range sizes {
		fx.Put(1, uint64(i+1), 0, 0, 0, testBody(1, uint64(i+1), size))
	}
	want.put(1, 4, Record{Body: testBody(1, 4, 0)})
	fx.pageAllOut()
	fx.Drop(1, 1, 3)
	c := fx.queues[1].chunks[0]
	if err := fx.pager.compact(fx.Store, c.file); err != nil {
		t.Fatal(err)
	}
	if c.usage.weight <= int64(c.size) {
		t.Fatalf("estimated weight = %d, want more than the extent's %d bytes", c.usage.weight, c.size)
	}
	v := fx.View()
	defer v.Release()
	fx.checkSaved(t, fs, v, want)
}

func TestRestoreFailsWithoutSegments(t *testing.T) {
	fx := newFixture(t, vfs.NewMem(), 1<<20)
	fx.fill(1, 10, 100)
	v := fx.View()
	defer v.Release()
	if err := v.Save(); err != nil {
		t.Fatal(err)
	}
	if _, err := fx.folder.Restore(newFakeOwner(), v.AppendTo(nil), ""); !errors.Is(err, ErrDamaged) {
		t.Errorf("Restore = %v, want ErrDamaged", err)
	}
}

// A manifest may come from a peer. However it is corrupted, no wrong message is returned.
func TestCorruptManifestYieldsNoWrongMessage(t *testing.T) {
	fs := vfs.NewMem()
	fx := newFixture(t, fs, 1<<20)
	for seq := uint64(1); seq <= 40; seq++ {
		fx.Put(seq%3, seq, uint8(seq), uint8(seq), int64(seq), testBody(seq%3, seq, 30))
	}
	fx.Drop(1, 10, 13)
	v := fx.View()
	if err := v.Save(); err != nil {
		t.Fatal(err)
	}
	b, folder := v.AppendTo(nil), linkFiles(t, fs, v)
	restoreAndCheck := func(m []byte) {
		owner := newFakeOwner()
		s, err := fx.folder.Restore(owner, m, folder)
		if err != nil {
			return
		}
		restored := &fixture{Store: s, fake: owner, pager: fx.pager, folder: fx.folder}
		s.Live(func(q, first, last uint64) bool {
			for seq := first; seq <= last; seq++ {
				if r, ok := restored.fetch(q, seq); ok && !bytes.Equal(r.Body, testBody(q, seq, 30)) {
					t.Errorf("a wrong message was served")
				}
			}
			return true
		})
		s.Close()
	}
	flips := []byte{0x10, 0xff, 1, 0x80}
	if !longtest.Enabled() {
		flips = flips[:2]
	}
	for i := range b {
		for _, x := range flips {
			m := bytes.Clone(b)
			m[i] ^= x
			restoreAndCheck(m)
		}
		restoreAndCheck(b[:i])
	}
	fx.pager.removeUnusedFiles()
	if names, _ := fs.List(pagedDir); len(names) > 2 {
		t.Errorf("%d files are left over", len(names))
	}
}

func TestRestoredFileIsNotAppendedTo(t *testing.T) {
	fs := vfs.NewMem()
	fx := newFixture(t, fs, 1<<20)
	fx.fill(1, 10, 1000)
	fx.pageAllOut() // writes the Pager's file
	fx.fill(2, 10, 1000)
	v := fx.View()
	if err := v.Save(); err != nil { // writes the snapshot's file
		t.Fatalf("save: %v", err)
	}
	s, err := fx.folder.Restore(fx.fake, v.AppendTo(nil), linkFiles(t, fs, v))
	if err != nil {
		t.Fatalf("restore: %v", err)
	}
	v.Release()
	fx.Close()
	restored := &fixture{Store: s, fake: fx.fake, pager: fx.pager, folder: fx.folder}
	restored.fill(3, 10, 1000)
	restored.pageAllOut()
	restored.fill(4, 10, 1000)
	v = restored.View()
	if err := v.Save(); err != nil {
		t.Fatalf("save: %v", err)
	}
	defer v.Release()
	names := map[string]string{}
	for _, f := range v.Files() {
		if other := names[f.ID]; other != "" {
			t.Errorf("%s and %s have the same identity", other, f.Name)
		}
		names[f.ID] = f.Name
	}
}
