package transport

import (
	"encoding/binary"
	"errors"
	"hash/crc32"
	"io"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"warren/cluster/clustertest"
	"warren/cluster/rpc"
	"warren/storage/snapshot"
	"warren/storage/vfs"
)

func TestFetchOnlyMissingData(t *testing.T) {
	clustertest.RunWithFakeClock(t, func(t *testing.T) {
		o, f := newLeaderStore(t), newFakeFollower(t)
		a, b := clustertest.Segment(1, 2*FetchBytesMax+5), clustertest.Segment(2, 100)
		o.takeSnapshot(10, a, b)
		if err := f.fetchFrom(o, noWrap); err != nil {
			t.Fatal(err)
		}
		f.checkSnapshot(10, a, b)
		if got := f.counters.Stats(); got.FetchedBytes != uint64(a.Bytes+b.Bytes) || got.FetchedFiles != 2 || got.SkippedBytes != 0 {
			t.Errorf("fetch stats = %+v", got)
		}
		c, grown := clustertest.Segment(3, 1000), clustertest.Segment(2, 300)
		o.takeSnapshot(20, a, grown, c)
		if err := f.fetchFrom(o, noWrap); err != nil {
			t.Fatal(err)
		}
		f.checkSnapshot(20, a, grown, c)
		if got := f.counters.Stats(); got.FetchedBytes != uint64(a.Bytes+grown.Bytes+c.Bytes) || got.SkippedFiles != 1 || got.SkippedBytes != uint64(a.Bytes+b.Bytes) {
			t.Errorf("a later snapshot: %+v", got)
		}
		o.takeSnapshot(30)
		if err := f.fetchFrom(o, noWrap); err != nil {
			t.Fatal(err)
		}
		f.checkSnapshot(30)
	})
}

// truncatingConn records the offsets at which writes end, and closes after a given number of bytes.
type truncatingConn struct {
	net.Conn
	limit     int // bytes; <0: never
	written   int
	writeEnds []int
}

func (c *truncatingConn) Write(b []byte) (int, error) {
	if c.limit >= 0 && c.written+len(b) > c.limit {
		c.Conn.Write(b[:c.limit-c.written])
		c.Conn.Close()
		return 0, io.ErrClosedPipe
	}
	c.written += len(b)
	c.writeEnds = append(c.writeEnds, c.written)
	return c.Conn.Write(b)
}

func TestFetchResumesAfterDisconnect(t *testing.T) {
	clustertest.RunWithFakeClock(t, func(t *testing.T) {
		o := newLeaderStore(t)
		a, b := clustertest.Segment(1, FetchBytesMax+100), clustertest.Segment(2, 2000)
		o.takeSnapshot(10, a, b)
		var writeEnds []int
		record := func(c net.Conn) net.Conn { return &truncatingConn{Conn: c, limit: -1} }
		{
			var c *truncatingConn
			f := newFakeFollower(t)
			if err := f.fetchFrom(o, func(n net.Conn) net.Conn { c = record(n).(*truncatingConn); return c }); err != nil {
				t.Fatal(err)
			}
			writeEnds = c.writeEnds // the request, three file chunks, the state and its terminator
			if len(writeEnds) != 6 {
				t.Fatalf("%d writes", len(writeEnds))
			}
		}
		cuts := map[int]bool{0: true}
		for i, end := range writeEnds {
			begin := 0
			if i > 0 {
				begin = writeEnds[i-1]
			}
			for _, offset := range []int{begin + 1, begin + 3, begin + rpc.HeadBytes, begin + rpc.HeadBytes + 2, begin + rpc.HeadBytes + checksumBytes, (begin + end) / 2, end - 1, end} {
				if offset < writeEnds[len(writeEnds)-1] {
					cuts[offset] = true
				}
			}
		}
		for offset := range cuts {
			f := newFakeFollower(t)
			if err := f.fetchFrom(o, func(c net.Conn) net.Conn { return &truncatingConn{Conn: c, limit: offset} }); err == nil {
				t.Fatalf("cut after %d bytes: no error", offset)
			}
			if metas, _ := f.store.List(); len(metas) != 0 || len(f.installs) != 0 {
				t.Fatalf("cut after %d bytes: the snapshot reached Raft", offset)
			}
			if err := f.fetchFrom(o, noWrap); err != nil {
				t.Fatalf("cut after %d bytes: the next try: %v", offset, err)
			}
			f.checkSnapshot(10, a, b)
			if got := f.counters.Stats(); got.FetchedBytes != uint64(a.Bytes+b.Bytes) {
				t.Errorf("cut after %d bytes: %+v", offset, got)
			}
			f.stop()
		}
	})
}

// corruptingConn corrupts the last byte of large fetch responses.
type corruptingConn struct {
	net.Conn
	flipsLeft int
}

func (c *corruptingConn) Write(b []byte) (int, error) {
	if len(b) > 4000 && b[4] == rpc.TypeFetch && c.flipsLeft > 0 {
		c.flipsLeft--
		b = slices.Clone(b)
		b[len(b)-1] ^= 1
	}
	return c.Conn.Write(b)
}

func TestFetchRetriesOnChecksumMismatch(t *testing.T) {
	clustertest.RunWithFakeClock(t, func(t *testing.T) {
		o := newLeaderStore(t)
		a := clustertest.Segment(1, 6*FetchBytesMax)
		o.takeSnapshot(10, a)
		f := newFakeFollower(t)
		if err := f.fetchFrom(o, func(c net.Conn) net.Conn { return &corruptingConn{c, fetchTriesMax - 1} }); err != nil {
			t.Fatal(err)
		}
		f.checkSnapshot(10, a)
		if got := f.counters.Stats(); got.BadChecksums == 0 || got.FetchedBytes != uint64(a.Bytes) {
			t.Errorf("fetch stats = %+v", got)
		}
		f = newFakeFollower(t)
		if err := f.fetchFrom(o, func(c net.Conn) net.Conn { return &corruptingConn{c, 1000} }); err == nil || len(f.installs) != 0 {
			t.Errorf("with every chunk corrupted: got %v, want an error and no install", err)
		}
		if err := f.fetchFrom(o, noWrap); err != nil {
			t.Fatal(err)
		}
		f.checkSnapshot(10, a)
	})
}

// runScriptedSender sends an install request, runs script on the connection, and returns the follower's final
// error.
func (f *fakeFollower) runScriptedSender(files []snapshot.File, change func(*raft.InstallSnapshotRequest), script func(c net.Conn) error) error {
	near, far := bufferedPipe()
	defer near.Close()
	done := f.serve(far)
	q := &raft.InstallSnapshotRequest{SnapshotVersion: 1, Term: 3, LastLogIndex: 10, LastLogTerm: 3,
		Configuration: raft.EncodeConfiguration(testMembers), ConfigurationIndex: 1, Size: testStateBytes}
	if change != nil {
		change(q)
	}
	body := encodeInstall(q)
	if len(files) > 0 {
		body = appendFiles(body, files)
	}
	err := rpc.Write(near, rpc.Head{Type: rpc.TypeInstall, Group: groupID}, body)
	if err == nil && script != nil {
		err = script(near)
	}
	if err == nil {
		s := sender{conn: near, timeout: 20 * time.Second}
		err = s.readResult().err
	}
	near.Close()
	<-done
	return err
}

func TestInvalidFileListRejected(t *testing.T) {
	clustertest.RunWithFakeClock(t, func(t *testing.T) {
		tooManyFiles := make([]snapshot.File, filesMax+1)
		for i := range tooManyFiles {
			tooManyFiles[i] = clustertest.Segment(i, 1)
		}
		validFile := clustertest.Segment(1, 100)
		for _, c := range []struct {
			name   string
			files  []snapshot.File
			change func(*raft.InstallSnapshotRequest)
		}{
			{"a path", []snapshot.File{{Name: "../snapshots/x.seg", Bytes: 10, ID: "x"}}, nil},
			{"no bytes", []snapshot.File{{Name: "x.seg", ID: "x"}}, nil},
			{"negative bytes", []snapshot.File{{Name: "x.seg", Bytes: -5, ID: "x"}}, nil},
			{"bytes that overflow", []snapshot.File{{Name: "x.seg", Bytes: 1<<63 - 1, ID: "x"}, {Name: "y.seg", Bytes: 1<<63 - 1, ID: "y"}}, nil},
			{"duplicate file", []snapshot.File{validFile, validFile}, nil},
			{"too many files", tooManyFiles, nil},
			{"negative state size", []snapshot.File{validFile}, func(q *raft.InstallSnapshotRequest) { q.Size = -1 }},
			{"undecodable configuration", []snapshot.File{validFile}, func(q *raft.InstallSnapshotRequest) { q.Configuration = []byte("\xff\xff") }},
			{"files exceed the free space", []snapshot.File{{Name: "x.seg", Bytes: 1 << 40, ID: "x"}}, nil},
			{"state exceeds the free space", nil, func(q *raft.InstallSnapshotRequest) { q.Size = 1 << 62 }},
			{"a state and files that overflow", []snapshot.File{{Name: "x.seg", Bytes: 1 << 40, ID: "x"}}, func(q *raft.InstallSnapshotRequest) { q.Size = 1<<63 - 1 }},
		} {
			f := newFakeFollower(t)
			var remote *rpc.RemoteError
			if err := f.runScriptedSender(c.files, c.change, nil); !errors.As(err, &remote) {
				t.Errorf("%s: %v", c.name, err)
			}
			if len(f.installs) != 0 {
				t.Errorf("%s: the snapshot reached Raft", c.name)
			}
			if names, _ := f.fs.List("/group"); slices.ContainsFunc(names, func(n string) bool { return n != "snapshots" && n != "incoming" }) {
				t.Errorf("%s: directory contains %q", c.name, names)
			}
			f.stop()
		}
	})
}

func TestSnapshotRejectedWithoutFreeSpace(t *testing.T) {
	clustertest.RunWithFakeClock(t, func(t *testing.T) {
		o, f := newLeaderStore(t), newFakeFollower(t)
		a := clustertest.Segment(1, 5000)
		o.takeSnapshot(10, a)
		f.freeBytes = 5000 + testStateBytes - 1
		if err := f.fetchFrom(o, noWrap); err == nil || !strings.Contains(err.Error(), errNoSpace.Error()) {
			t.Errorf("got %v", err)
		}
		if got := f.counters.Stats(); got.Refused != 1 || got.FetchedBytes != 0 {
			t.Errorf("fetch stats = %+v", got)
		}
		if h := f.tr.Health; !h.LacksSpace.Load() || h.RefusedBytes.Load() != f.freeBytes+1 {
			t.Error("the lack of space was not recorded")
		}
		f.freeBytes++
		if err := f.fetchFrom(o, noWrap); err != nil {
			t.Fatal(err)
		}
		f.checkSnapshot(10, a)
	})
}

func TestSnapshotsShareTheFreeSpace(t *testing.T) {
	clustertest.RunWithFakeClock(t, func(t *testing.T) {
		o, f := newLeaderStore(t), newFakeFollower(t)
		o.takeSnapshot(10, clustertest.Segment(1, 5000))
		f.freeBytes = 9000 + testStateBytes

		otherGroup := reservation{all: f.tr.Reservations}
		clustertest.Must(t, otherGroup.take(5000))
		if err := f.fetchFrom(o, noWrap); err == nil || !strings.Contains(err.Error(), errNoSpace.Error()) {
			t.Errorf("beside another snapshot: got %v", err)
		}

		otherGroup.release(5000)
		clustertest.Must(t, f.fetchFrom(o, noWrap))
		if bytes := f.tr.Reservations.Bytes(); bytes != 0 {
			t.Errorf("%d bytes stay reserved", bytes)
		}
	})
}

// writeChunk responds to a fetch request.
func writeChunk(c net.Conn, corr uint64, data []byte) error {
	body := binary.BigEndian.AppendUint32(nil, crc32.Checksum(data, castagnoli))
	return rpc.Write(c, rpc.Head{Type: rpc.TypeFetch, Flags: rpc.FlagResponse, Group: groupID, Correlation: corr}, append(body, data...))
}

func TestInvalidResponseAbortsFetch(t *testing.T) {
	clustertest.RunWithFakeClock(t, func(t *testing.T) {
		file := clustertest.Segment(1, 5000)
		for _, c := range []struct {
			name   string
			script func(c net.Conn, h rpc.Head) error
		}{
			{"wrong correlation id", func(c net.Conn, h rpc.Head) error {
				return writeChunk(c, h.Correlation+1, clustertest.SegmentData(1, 5000))
			}},
			{"too short", func(c net.Conn, h rpc.Head) error {
				return writeChunk(c, h.Correlation, clustertest.SegmentData(1, 4999))
			}},
			{"too long", func(c net.Conn, h rpc.Head) error {
				return writeChunk(c, h.Correlation, clustertest.SegmentData(1, 5001))
			}},
			{"no checksum", func(c net.Conn, h rpc.Head) error {
				return rpc.Write(c, rpc.Head{Type: rpc.TypeFetch, Flags: rpc.FlagResponse, Correlation: h.Correlation}, []byte{1})
			}},
			{"another type", func(c net.Conn, h rpc.Head) error {
				return rpc.Write(c, rpc.Head{Type: rpc.TypeVote, Flags: rpc.FlagResponse, Correlation: h.Correlation}, make([]byte, 5004))
			}},
			{"an error", func(c net.Conn, h rpc.Head) error {
				return rpc.Write(c, rpc.Head{Type: rpc.TypeFetch, Flags: rpc.FlagResponse | rpc.FlagError, Correlation: h.Correlation}, []byte("no such file"))
			}},
			{"huge body", func(c net.Conn, h rpc.Head) error {
				f := rpc.NewFrame(rpc.Head{Type: rpc.TypeFetch, Flags: rpc.FlagResponse, Correlation: h.Correlation}, nil, nil)
				binary.BigEndian.PutUint32(f.Head[:], 1<<31)
				_, err := c.Write(f.Head[:rpc.HeadBytes])
				return err
			}},
			{"no response before the timeout", func(net.Conn, rpc.Head) error { return nil }},
		} {
			f := newFakeFollower(t)
			if strings.HasPrefix(c.name, "no response") {
				f.tr.BulkTimeout = 100 * time.Millisecond
			}
			var remote *rpc.RemoteError
			err := f.runScriptedSender([]snapshot.File{file}, nil, func(conn net.Conn) error {
				h, _, err := rpc.Read(conn, rpc.ControlBytesMax)
				if err != nil {
					return err
				}
				return c.script(conn, h)
			})
			if !errors.As(err, &remote) || len(f.installs) != 0 {
				t.Errorf("%s: %v", c.name, err)
			}
			f.stop()
		}
	})
}

func TestInvalidFetchRequestAbortsSend(t *testing.T) {
	clustertest.RunWithFakeClock(t, func(t *testing.T) {
		files := []snapshot.File{clustertest.Segment(1, 5000), clustertest.Segment(2, 10)}
		for _, q := range []fetchRequest{
			{2, 0, 1}, {0, 0, 0}, {0, 0, 5001}, {0, 5000, 1}, {0, 4999, 2}, {1, 1 << 40, 1}, {0, 0, FetchBytesMax + 1},
		} {
			if _, err := decodeFetch(q.append(nil), files); err == nil {
				t.Errorf("%+v was accepted", q)
			}
		}
		if q, err := decodeFetch(fetchRequest{1, 3, 7}.append(nil), files); err != nil || q != (fetchRequest{1, 3, 7}) {
			t.Errorf("got %+v, %v", q, err)
		}
		o := newLeaderStore(t)
		o.takeSnapshot(10, files...)
		for _, frame := range []rpc.Head{{Type: rpc.TypeFetch}, {Type: rpc.TypeVote}, {Type: rpc.TypeInstall, Flags: rpc.FlagResponse}} {
			near, far := bufferedPipe()
			done := make(chan error, 1)
			go func() {
				done <- o.send(near, new(FetchCounters))
				near.Close()
			}()
			if _, _, err := rpc.Read(far, rpc.CallBytesMax); err != nil {
				t.Fatal(err)
			}
			if err := rpc.Write(far, frame, fetchRequest{7, 0, 1}.append(nil)); err != nil {
				t.Fatal(err)
			}
			if err := <-done; err == nil {
				t.Errorf("%+v: no error", frame)
			}
			far.Close()
		}
	})
}

// startStalledFetch starts a transfer whose sender never responds to fetch requests.
func (f *fakeFollower) startStalledFetch(file snapshot.File, term uint64) (result chan error) {
	result, requested := make(chan error, 1), make(chan struct{})
	go func() {
		result <- f.runScriptedSender([]snapshot.File{file}, func(q *raft.InstallSnapshotRequest) { q.Term = term }, func(c net.Conn) error {
			_, _, err := rpc.Read(c, rpc.ControlBytesMax)
			close(requested)
			return err
		})
	}()
	<-requested
	return result
}

func TestHeartbeatsServedDuringFetch(t *testing.T) {
	clustertest.RunWithFakeClock(t, func(t *testing.T) {
		f := newFakeFollower(t)
		result := f.startStalledFetch(clustertest.Segment(1, 5000), 3)
		body, _ := encodeAppend(&raft.AppendEntriesRequest{Term: 3})
		responded := make(chan error, 1)
		f.tr.Receive(rpc.Request{Head: rpc.Head{Type: rpc.TypeAppend, Group: groupID}, Body: body, Respond: func(_ []byte, err error) { responded <- err }})
		if err := <-responded; err != nil {
			t.Error(err)
		}
		select {
		case <-result:
			t.Error("the heartbeat aborted the fetch")
		default:
		}
		f.tr.Close()
		<-result
	})
}

func TestInstallSlotPreemption(t *testing.T) {
	file := clustertest.Segment(1, 5000)
	startFetch := func(f *fakeFollower, term uint64) (result chan error) { return f.startStalledFetch(file, term) }
	o := newLeaderStore(t)
	o.takeSnapshot(10, file)
	t.Run("later snapshot", func(t *testing.T) {
		clustertest.RunWithFakeClock(t, func(t *testing.T) {
			f := newFakeFollower(t)
			first := startFetch(f, 3)
			if err := f.fetchFrom(o, noWrap); err != nil { // same term: the leader retries
				t.Fatal(err)
			}
			if err := <-first; err == nil {
				t.Error("the first transfer succeeded")
			}
			f.checkSnapshot(10, file)
		})
	})
	t.Run("snapshot of an older leader", func(t *testing.T) {
		clustertest.RunWithFakeClock(t, func(t *testing.T) {
			f := newFakeFollower(t)
			first := startFetch(f, 4)
			if err := f.fetchFrom(o, noWrap); err == nil || !strings.Contains(err.Error(), errOlderInstall.Error()) {
				t.Errorf("got %v", err)
			}
			f.tr.Close()
			<-first
		})
	})
	t.Run("entries of a later leader", func(t *testing.T) {
		clustertest.RunWithFakeClock(t, func(t *testing.T) {
			f := newFakeFollower(t)
			first := startFetch(f, 3)
			for _, term := range []uint64{3, 4} {
				select {
				case <-first:
					t.Fatal("the leader's own entries canceled its snapshot")
				default:
				}
				f.tr.installSlot.cancelBefore(term)
			}
			<-first
		})
	})
	t.Run("close while Raft hangs", func(t *testing.T) {
		clustertest.RunWithFakeClock(t, func(t *testing.T) {
			f := newFakeFollower(t)
			body, _ := encodeAppend(&raft.AppendEntriesRequest{Term: hangingTerm})
			f.tr.Receive(rpc.Request{Head: rpc.Head{Type: rpc.TypeAppend, Group: groupID}, Body: body, Respond: func([]byte, error) {}})
			clustertest.Eventually(t, "Raft to hang", func() bool { return len(f.tr.inbox) == 0 })
			sent := make(chan error, 1)
			go func() { sent <- f.fetchFrom(o, noWrap) }()
			clustertest.Eventually(t, "the snapshot to wait for Raft", func() bool { return len(f.tr.inbox) == 1 })
			f.tr.Close()
			if err := <-sent; err == nil || len(f.installs) != 0 {
				t.Errorf("the snapshot was installed: %v", err)
			}
		})
	})
	t.Run("close", func(t *testing.T) {
		clustertest.RunWithFakeClock(t, func(t *testing.T) {
			f := newFakeFollower(t)
			first := startFetch(f, 3)
			f.tr.Close()
			<-first
			if err := f.fetchFrom(o, noWrap); err == nil {
				t.Error("a closed group accepted a snapshot")
			}
		})
	})
}

func TestFetchResumesAfterFollowerCrash(t *testing.T) {
	clustertest.RunWithFakeClock(t, func(t *testing.T) {
		o := newLeaderStore(t)
		files := []snapshot.File{clustertest.Segment(1, 3000), clustertest.Segment(2, 4000), clustertest.Segment(3, FetchBytesMax)}
		o.takeSnapshot(10, files...)
		f := newFakeFollower(t)
		var requestBytes int
		err := f.fetchFrom(o, func(c net.Conn) net.Conn {
			q, r := o.request()
			r.Close()
			requestBytes = rpc.HeadBytes + len(appendFiles(encodeInstall(q), files))
			return &truncatingConn{Conn: c, limit: requestBytes + 2*(rpc.HeadBytes+checksumBytes) + 7000 + 500}
		})
		if err == nil {
			t.Fatal("the transfer was not interrupted")
		}
		f.stop()
		f = newFakeFollowerOn(t, f.fs.Crash(vfs.LoseAll))
		if err := f.fetchFrom(o, noWrap); err != nil {
			t.Fatal(err)
		}
		f.checkSnapshot(10, files...)
		if got := f.counters.Stats(); got.FetchedBytes != FetchBytesMax || got.SkippedBytes != 7000 {
			t.Errorf("after the crash: %+v", got)
		}
	})
}
