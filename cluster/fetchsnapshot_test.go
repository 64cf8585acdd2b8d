package cluster

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"sync"
	"testing"

	"warren/cluster/clustertest"
	"warren/cluster/raftgroup"
	"warren/storage/snapshot"
	"warren/storage/vfs"
)

// snapshotFileSizes are the sizes of a snapshot's files.
var snapshotFileSizes = []int{1 << 10, 1 << 10, 300 << 10, 2<<20 + 1}

// fileMachine is a journal whose snapshots have files, which are the same on each node.
type fileMachine struct {
	journal
	dir string

	mu       sync.Mutex
	restored []snapshot.File
	fault    error
}

type fileSnapshot struct {
	raftgroup.Snapshot
	dir string
}

func (s *fileMachine) Snapshot() (raftgroup.Snapshot, error) {
	snap, err := s.journal.Snapshot()
	return fileSnapshot{snap, s.dir}, err
}

func (s fileSnapshot) WriteTo(w io.Writer) (int64, error) {
	sink := w.(*snapshot.Sink)
	for i, bytes := range snapshotFileSizes {
		f := clustertest.Segment(i, bytes)
		name := filepath.Join(s.dir, f.Name)
		out, err := vfs.OS{}.Create(name)
		if err != nil {
			return 0, err
		}
		_, err = out.Write(clustertest.SegmentData(i, bytes))
		if err := errors.Join(err, out.Sync(), out.Close(), sink.Link(f.Name, name, f.Bytes, f.ID), vfs.OS{}.Remove(name)); err != nil {
			return 0, err
		}
	}
	return s.Snapshot.WriteTo(w)
}

func (s *fileMachine) Restore(r io.Reader) error {
	err := s.journal.Restore(r)
	in := r.(*snapshot.Reader)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.restored = in.Files()
	for i := range s.restored {
		f, err := in.OpenFile(i)
		if err != nil {
			return err
		}
		b := make([]byte, s.restored[i].Bytes)
		_, err = f.ReadAt(b, 0)
		if err := errors.Join(err, f.Close()); err != nil {
			return err
		}
		if !bytes.Equal(b, clustertest.SegmentData(clustertest.SegmentNumber(s.restored[i]), len(b))) {
			s.fault = fmt.Errorf("%s has wrong content", s.restored[i].Name)
		}
	}
	return err
}

func (s *fileMachine) restoredFiles() (files int, fault error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.restored), s.fault
}

func TestSnapshotFetchResumesAfterCrash(t *testing.T) {
	t.Parallel() // mostly waits
	nodes := startThree(t, nil)
	waitConnected(t, nodes)
	members := nodes[0].waitFormed(t).InitialMembers
	machines := map[*node]*fileMachine{}
	groups := map[*node][]*raftgroup.Group{}
	open := func(n *node) {
		machines[n] = &fileMachine{dir: t.TempDir()}
		g, err := n.OpenGroup(5, machines[n], raftgroup.Options{Bootstrap: members})
		if err != nil {
			t.Fatal(err)
		}
		groups[n] = []*raftgroup.Group{g}
	}
	for _, n := range nodes {
		open(n)
	}
	leader := leaderOf(t, nodes, groups, 0)
	behind := nodes[0]
	if behind == leader {
		behind = nodes[1]
	}
	var rest []*node
	for _, n := range nodes {
		if n != behind {
			rest = append(rest, n)
		}
	}
	behind.crash(t)
	behind.stop(t)
	leader = leaderOf(t, rest, groups, 0)
	const entries = 600 // more than the log keeps after a snapshot
	commit(t, groups[leader][0], entries)
	for _, n := range rest {
		clustertest.Eventually(t, "the others have all entries", func() bool { return appliedCount(&machines[n].journal) == entries })
		if err := groups[n][0].Snapshot(t.Context()); err != nil {
			t.Fatal(err)
		}
	}

	cfg := behind.cfg
	cfg.Join = []string{rest[0].Advertised(), rest[1].Advertised()}
	again := start(t, cfg, func(c *Cluster) { c.bulkRate.BytesPerSecond = 8 << 10 }) // enough for only the first two files
	again.waitFormed(t)
	open(again)
	clustertest.Eventually(t, "two files are fetched", func() bool { return again.FetchStats().FetchedFiles == 2 })
	again.crash(t)
	again.stop(t)
	beforeCrash := again.FetchStats()
	if files, _ := machines[again].restoredFiles(); files != 0 {
		t.Fatalf("the fetch completed before the crash: %+v", beforeCrash)
	}

	last := start(t, cfg, nil)
	last.waitFormed(t)
	open(last)
	clustertest.Eventually(t, "all entries are applied", func() bool { return appliedCount(&machines[last].journal) == entries })
	clustertest.Eventually(t, "the files are restored", func() bool { files, _ := machines[last].restoredFiles(); return files > 0 }) // recorded just after the entries
	got := last.FetchStats()
	if files, fault := machines[last].restoredFiles(); files != len(snapshotFileSizes) || fault != nil {
		t.Errorf("restored %d files, %v", files, fault)
	}
	if got.FetchedBytes != 300<<10+2<<20+1 || got.SkippedBytes < 2<<10 || beforeCrash.FetchedBytes != 2<<10 {
		t.Errorf("fetch stats = %+v before the crash, %+v after the restart", beforeCrash, got)
	}
	if served := rest[0].FetchStats().ServedBytes + rest[1].FetchStats().ServedBytes; served < got.FetchedBytes {
		t.Errorf("%d bytes were served", served)
	}
}
