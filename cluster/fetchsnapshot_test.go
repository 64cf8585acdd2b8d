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

var snapshotFileSizes = []int{1 << 10, 1 << 10, 300 << 10, 2<<20 + 1}

// fileMachine is a journal whose snapshots include files. The files are the same on every node.
type fileMachine struct {
	journal
	dir string

	mu            sync.Mutex
	filesRestored []snapshot.File
	contentErr    error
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
	s.filesRestored = in.Files()
	for i := range s.filesRestored {
		f, err := in.OpenFile(i)
		if err != nil {
			return err
		}
		b := make([]byte, s.filesRestored[i].Bytes)
		_, err = f.ReadAt(b, 0)
		if err := errors.Join(err, f.Close()); err != nil {
			return err
		}
		if !bytes.Equal(b, clustertest.SegmentData(clustertest.SegmentNumber(s.filesRestored[i]), len(b))) {
			s.contentErr = fmt.Errorf("%s has wrong content", s.filesRestored[i].Name)
		}
	}
	return err
}

func (s *fileMachine) restoredFiles() (files int, contentErr error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.filesRestored), s.contentErr
}

func TestSnapshotFetchResumesAfterCrash(t *testing.T) {
	runSimulated(t, func(t testing.TB) {
		nodes := startThreeNodes(t, nil)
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
		leader := waitForLeader(t, nodes, groups, 0)
		lagging := nodes[0]
		if lagging == leader {
			lagging = nodes[1]
		}
		var others []*node
		for _, n := range nodes {
			if n != lagging {
				others = append(others, n)
			}
		}
		lagging.crash(t)
		lagging.stop(t)
		leader = waitForLeader(t, others, groups, 0)
		const entries = 600 // more than the log keeps after a snapshot
		commitEntries(t, groups[leader][0], entries)
		for _, n := range others {
			clustertest.Eventually(t, "the others have all entries", func() bool { return appliedCount(&machines[n].journal) == entries })
			if err := groups[n][0].Snapshot(t.Context()); err != nil {
				t.Fatal(err)
			}
		}

		cfg := lagging.cfg
		cfg.Join = []string{others[0].Advertised(), others[1].Advertised()}
		firstRestart := startNode(t, cfg, func(c *Cluster) { c.bulkRate.BytesPerSecond = 8 << 10 }) // enough for only the first two files
		firstRestart.waitFormed(t)
		open(firstRestart)
		clustertest.Eventually(t, "two files are fetched", func() bool { return firstRestart.FetchStats().FetchedFiles == 2 })
		firstRestart.crash(t)
		firstRestart.stop(t)
		beforeCrash := firstRestart.FetchStats()
		if files, _ := machines[firstRestart].restoredFiles(); files != 0 {
			t.Fatalf("the fetch completed before the crash: %+v", beforeCrash)
		}

		secondRestart := startNode(t, cfg, nil)
		secondRestart.waitFormed(t)
		open(secondRestart)
		clustertest.Eventually(t, "all entries are applied", func() bool { return appliedCount(&machines[secondRestart].journal) == entries })
		clustertest.Eventually(t, "the files are restored", func() bool { files, _ := machines[secondRestart].restoredFiles(); return files > 0 }) // recorded just after the entries
		got := secondRestart.FetchStats()
		if files, contentErr := machines[secondRestart].restoredFiles(); files != len(snapshotFileSizes) || contentErr != nil {
			t.Errorf("restored %d files, %v", files, contentErr)
		}
		if got.FetchedBytes != 300<<10+2<<20+1 || got.SkippedBytes < 2<<10 || beforeCrash.FetchedBytes != 2<<10 {
			t.Errorf("fetch stats = %+v before the crash, %+v after the restart", beforeCrash, got)
		}
		if served := others[0].FetchStats().ServedBytes + others[1].FetchStats().ServedBytes; served < got.FetchedBytes {
			t.Errorf("%d bytes were served", served)
		}
	})
}
