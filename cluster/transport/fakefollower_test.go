package transport

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"warren/cluster/clustertest"
	"warren/storage/snapshot"
	"warren/storage/vfs"
)

// groupID is the group of all test snapshots.
const groupID = 5

var testMembers = raft.Configuration{Servers: []raft.Server{{ID: "a", Address: "a"}, {ID: "b", Address: "b"}}}

type leaderStore struct {
	t     testing.TB
	fs    *vfs.Mem
	store *snapshot.Store
}

func newLeaderStore(t testing.TB) *leaderStore {
	fs := vfs.NewMem()
	return &leaderStore{t, fs, clustertest.SnapshotsIn(t, fs)}
}

const testStateBytes = 70000

// takeSnapshot creates a snapshot at index with the given files.
func (o *leaderStore) takeSnapshot(index uint64, files ...snapshot.File) {
	o.t.Helper()
	k, err := o.store.Create(raft.SnapshotVersionMax, index, 3, testMembers, 1, nil)
	if err != nil {
		o.t.Fatal(err)
	}
	for _, f := range files {
		name := "/group/" + f.Name
		w, err := o.fs.Create(name)
		if err != nil {
			o.t.Fatal(err)
		}
		if _, err := w.Write(clustertest.SegmentData(clustertest.SegmentNumber(f), int(f.Bytes))); err != nil {
			o.t.Fatal(err)
		}
		if err := errors.Join(w.Sync(), k.(*snapshot.Sink).Link(f.Name, name, f.Bytes, f.ID), o.fs.Remove(name)); err != nil {
			o.t.Fatal(err)
		}
	}
	if _, err := k.Write(clustertest.SegmentData(int(index), testStateBytes)); err != nil {
		o.t.Fatal(err)
	}
	if err := k.Close(); err != nil {
		o.t.Fatal(err)
	}
}

// request returns Raft's request and reader for the newest snapshot.
func (o *leaderStore) request() (*raft.InstallSnapshotRequest, io.ReadCloser) {
	o.t.Helper()
	metas, err := o.store.List()
	if err != nil {
		o.t.Fatal(err)
	}
	meta, r, err := o.store.Open(metas[0].ID)
	if err != nil {
		o.t.Fatal(err)
	}
	return &raft.InstallSnapshotRequest{
		SnapshotVersion: meta.Version, Term: 3, LastLogIndex: meta.Index, LastLogTerm: meta.Term,
		Configuration: raft.EncodeConfiguration(meta.Configuration), ConfigurationIndex: 1, Size: meta.Size,
	}, r
}

// send sends the newest snapshot over c.
func (o *leaderStore) send(c net.Conn, counters *FetchCounters) error {
	q, r := o.request()
	defer r.Close()
	s := sender{conn: c, timeout: 20 * time.Second, rate: fastLimiter(), counters: counters}
	b, err := s.send(o.t.Context(), groupID, q, r)
	if err != nil {
		return err
	}
	var resp raft.InstallSnapshotResponse
	if err := decodeInstallResponse(b, &resp); err != nil || !resp.Success {
		return fmt.Errorf("response %+v, %w", resp, err)
	}
	return nil
}

func fastLimiter() *Limiter { return &Limiter{BytesPerSecond: 1 << 40} }

// fakeFollower installs snapshots as Raft does.
type fakeFollower struct {
	t         testing.TB
	fs        *vfs.Mem
	store     *snapshot.Store
	tr        *Transport
	counters  FetchCounters
	freeBytes int64
	installs  chan uint64 // the indexes of the snapshots passed to Raft
	work      sync.WaitGroup
}

func newFakeFollower(t testing.TB) *fakeFollower { return newFakeFollowerOn(t, vfs.NewMem()) }

func newFakeFollowerOn(t testing.TB, fs *vfs.Mem) *fakeFollower {
	f := &fakeFollower{t: t, fs: fs, store: clustertest.SnapshotsIn(t, fs), freeBytes: 1 << 40, installs: make(chan uint64, 16)}
	f.tr = New(Options{
		Votes:  noPromise(),
		Health: new(Health),
		Group:  groupID, Node: "b", Log: slog.New(slog.DiscardHandler), OnClose: func(*Transport) {},
		Snapshots: f.store, BulkTimeout: 20 * time.Second, Rate: fastLimiter(), Fetches: &f.counters,
		Reservations: &Reservations{Usable: func() int64 { return f.freeBytes }},
	})
	f.work.Go(f.runRaft)
	t.Cleanup(f.stop)
	return f
}

func (f *fakeFollower) stop() {
	f.tr.Close()
	f.work.Wait()
}

// hangingTerm is the term of requests on which the fake Raft hangs.
const hangingTerm = 99

// runRaft is a fake Raft main loop that installs snapshots.
func (f *fakeFollower) runRaft() {
	for {
		select {
		case rpc := <-f.tr.Consumer():
			if a, ok := rpc.Command.(*raft.AppendEntriesRequest); ok {
				if a.Term == hangingTerm {
					<-f.tr.closed
				}
				rpc.Respond(&raft.AppendEntriesResponse{Term: a.Term, Success: true}, nil)
				continue
			}
			q := rpc.Command.(*raft.InstallSnapshotRequest)
			f.installs <- q.LastLogIndex
			err := f.install(q, rpc.Reader)
			rpc.Respond(&raft.InstallSnapshotResponse{Term: q.Term, Success: err == nil}, err)
		case <-f.tr.closed:
			return
		}
	}
}

func (f *fakeFollower) install(q *raft.InstallSnapshotRequest, r io.Reader) error {
	k, err := f.store.Create(raft.SnapshotVersionMax, q.LastLogIndex, q.LastLogTerm, raft.DecodeConfiguration(q.Configuration), 1, nil)
	if err != nil {
		return err
	}
	n, err := io.Copy(k, struct{ io.Reader }{r})
	if err != nil || n != q.Size {
		return errors.Join(fmt.Errorf("%d of %d bytes", n, q.Size), err, k.Cancel())
	}
	return k.Close()
}

// serve serves a bulk connection, as the port would.
func (f *fakeFollower) serve(c net.Conn) (done <-chan error) {
	end := make(chan error, 1)
	go func() {
		end <- ServeBulk(c, func(gid uint64) *Transport {
			if gid != groupID {
				return nil
			}
			return f.tr
		})
	}()
	return end
}

// bufferedPipe is like net.Pipe, but writes to the near end are buffered, as on a socket.
func bufferedPipe() (near, far net.Conn) {
	a, b := net.Pipe()
	c := &bufferedConn{Conn: a, received: make(chan []byte, 1024)}
	go func() {
		defer close(c.received)
		for {
			buf := make([]byte, 4096)
			n, err := a.Read(buf)
			if err != nil {
				return
			}
			c.received <- buf[:n]
		}
	}()
	return c, b
}

type bufferedConn struct {
	net.Conn
	received chan []byte
	unread   []byte
}

func (p *bufferedConn) SetReadDeadline(time.Time) error { return nil }

func (p *bufferedConn) Read(b []byte) (int, error) {
	if len(p.unread) == 0 {
		var ok bool
		if p.unread, ok = <-p.received; !ok {
			return 0, io.EOF
		}
	}
	n := copy(b, p.unread)
	p.unread = p.unread[n:]
	return n, nil
}

// fetchFrom receives the newest snapshot of o over a pipe. wrap wraps the sending end.
func (f *fakeFollower) fetchFrom(o *leaderStore, wrap func(net.Conn) net.Conn) error {
	near, far := bufferedPipe()
	defer near.Close()
	done := f.serve(far)
	var served FetchCounters
	err := o.send(wrap(near), &served)
	near.Close()
	<-done
	return err
}

func noWrap(c net.Conn) net.Conn { return c }

// checkSnapshot checks that the newest snapshot has the given index and files.
func (f *fakeFollower) checkSnapshot(index uint64, files ...snapshot.File) {
	f.t.Helper()
	metas, err := f.store.List()
	if err != nil || len(metas) == 0 || metas[0].Index != index {
		f.t.Fatalf("snapshots %v, %v", metas, err)
	}
	r, err := f.store.LocalOpen(metas[0].ID)
	if err != nil {
		f.t.Fatal(err)
	}
	defer r.Close()
	if b, err := io.ReadAll(r); err != nil || !bytes.Equal(b, clustertest.SegmentData(int(index), testStateBytes)) {
		f.t.Fatalf("state of %d bytes, %v", len(b), err)
	}
	if !slices.Equal(r.Files(), files) {
		f.t.Fatalf("files %v, want %v", r.Files(), files)
	}
	for i, file := range files {
		in, err := r.OpenFile(i)
		if err != nil {
			f.t.Fatal(err)
		}
		b := make([]byte, file.Bytes)
		if _, err := in.ReadAt(b, 0); err != nil || !bytes.Equal(b, clustertest.SegmentData(clustertest.SegmentNumber(file), int(file.Bytes))) {
			f.t.Fatalf("%s has wrong content: %v", file.Name, err)
		}
		in.Close()
	}
	if names, _ := f.fs.List("/group/incoming"); len(names) != 0 {
		f.t.Fatalf("left behind: %q", names)
	}
}
