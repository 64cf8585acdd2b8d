package raftlog

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"warren/storage/segment"
	"warren/storage/snapshot"
	"warren/storage/vfs"
)

// testOwner is the segment.Owner of the torture test's messages.
type testOwner struct {
	sync.Mutex
	arrived chan struct{} // cap 1
}

func (s *testOwner) Arrived(uint64) {
	select {
	case s.arrived <- struct{}{}:
	default:
	}
}

func (s *testOwner) Damaged(err error) { panic(err) }

// runPagingLoop puts messages into a store that pages most of them out, and consumes them in order. It
// occasionally takes a snapshot that links the segment files. It starts from the newest snapshot of the
// previous process, and must tolerate any files that the killed process left behind.
func runPagingLoop(fs vfs.FS, dir string) {
	p := segment.NewPager(fs, 256<<10, 1<<30, segment.IndexOptions{Weigh: func([]byte) uint32 { return 0 }}, slog.New(slog.DiscardHandler))
	f, err := p.Folder(filepath.Join(dir, "segments"))
	if err != nil {
		panic(err)
	}
	owner := &testOwner{arrived: make(chan struct{}, 1)}
	snapshots, err := snapshot.Open(fs, filepath.Join(dir, pagedSnapshotsDir), 2, slog.New(slog.DiscardHandler))
	if err != nil {
		panic(err)
	}
	s, oldest, next, err := restorePagedSnapshot(snapshots, f, owner)
	if err != nil {
		panic(err)
	}
	r := rand.New(rand.NewPCG(uint64(time.Now().UnixNano()), 1))
	for {
		if r.IntN(4) == 0 {
			owner.Lock()
			v := s.View()
			owner.Unlock()
			if err := takePagedSnapshot(snapshots, v, oldest, next); err != nil {
				panic(err)
			}
			v.Release()
		}
		owner.Lock()
		for range r.IntN(400) {
			s.Put(1, next, 0, 0, 0, tortureBody(next))
			next++
		}
		owner.Unlock()
		f.WaitForPageOut()
		for range min(r.Uint64N(400), next-oldest) {
			owner.Lock()
			for !s.ResidentOrPrefetch(1, oldest) {
				owner.Unlock()
				<-owner.arrived
				owner.Lock()
			}
			rec, ok := s.Get(1, oldest)
			if !ok || !bytes.Equal(rec.Body, tortureBody(oldest)) {
				panic(fmt.Sprintf("message %d is missing or differs (%d bytes)", oldest, len(rec.Body)))
			}
			s.Drop(1, oldest, oldest)
			oldest++
			owner.Unlock()
		}
	}
}

// pagedSnapshotsDir is the directory of the snapshots that link segments.
const pagedSnapshotsDir = "paged/snapshots"

// takePagedSnapshot takes a snapshot, with index next, of the messages in [oldest, next).
func takePagedSnapshot(store *snapshot.Store, v *segment.View, oldest, next uint64) error {
	sink, err := store.Create(raft.SnapshotVersionMax, next, 1, raft.Configuration{}, 1, nil)
	if err == nil {
		err = v.Save()
	}
	if err != nil {
		return err
	}
	for _, f := range v.Files() {
		if err := sink.(*snapshot.Sink).Link(f.Name, f.Path, f.Bytes, f.ID); err != nil {
			return err
		}
	}
	if _, err := sink.Write(v.AppendTo(binary.LittleEndian.AppendUint64(nil, oldest))); err != nil {
		return err
	}
	return sink.Close()
}

// restorePagedSnapshot restores the newest snapshot, or returns an empty store.
func restorePagedSnapshot(store *snapshot.Store, f *segment.Folder, owner segment.Owner) (s *segment.Store, oldest, next uint64, err error) {
	list, err := store.List()
	if err != nil || len(list) == 0 {
		return f.NewStore(owner), 1, 1, err
	}
	r, err := store.LocalOpen(list[0].ID)
	if err != nil {
		return nil, 0, 0, err
	}
	defer r.Close()
	b, err := io.ReadAll(r)
	if err != nil {
		return nil, 0, 0, err
	}
	s, err = f.Restore(owner, b[8:], r.Folder())
	return s, binary.LittleEndian.Uint64(b), list[0].Index, err
}

// checkPagedSnapshot checks that the newest snapshot restores exactly its messages.
func checkPagedSnapshot(t *testing.T, dir string) {
	t.Helper()
	logger := slog.New(slog.DiscardHandler)
	if err := os.MkdirAll(filepath.Join(dir, filepath.Dir(pagedSnapshotsDir)), 0o700); err != nil {
		t.Fatal(err)
	}
	p := segment.NewPager(vfs.OS{}, 64<<20, 1<<30, segment.IndexOptions{Weigh: func([]byte) uint32 { return 0 }}, logger)
	defer p.Close()
	f, err := p.Folder(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	snapshots, err := snapshot.Open(vfs.OS{}, filepath.Join(dir, pagedSnapshotsDir), 2, logger)
	if err != nil {
		t.Fatal(err)
	}
	owner := &testOwner{arrived: make(chan struct{}, 1)}
	s, oldest, next, err := restorePagedSnapshot(snapshots, f, owner)
	if err != nil {
		t.Fatal(err)
	}
	owner.Lock()
	defer owner.Unlock()
	nextLive := oldest
	s.Live(func(_, first, last uint64) bool {
		if first < nextLive || first > nextLive && nextLive > oldest || last >= next {
			t.Fatalf("unexpected live range %d..%d in [%d, %d)", first, last, oldest, next)
		}
		nextLive = last + 1
		return true
	})
	if nextLive != next {
		t.Fatalf("messages [%d, %d) are missing", nextLive, next)
	}
	for seq := oldest; seq < next; seq++ {
		for !s.ResidentOrPrefetch(1, seq) {
			owner.Unlock()
			<-owner.arrived
			owner.Lock()
		}
		if rec, ok := s.Get(1, seq); !ok || !bytes.Equal(rec.Body, tortureBody(seq)) {
			t.Fatalf("message %d is missing or differs (%d bytes)", seq, len(rec.Body))
		}
	}
	s.Close()
	f.Close()
}

func tortureBody(seq uint64) []byte { return tortureEntry(99, seq, 0).Data }
