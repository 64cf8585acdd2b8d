package transport

import (
	"bytes"
	"context"
	"log/slog"
	"net"
	"testing"

	"github.com/hashicorp/raft"

	"warren/cluster/clustertest"
	"warren/cluster/rpc"
)

// A follower in a later term may legitimately lack entries that it acknowledged, because a later leader may
// have replaced uncommitted ones.
func TestLostEntriesWarningOnlyInSameTerm(t *testing.T) {
	for followerTerm, wantWarning := range map[uint64]bool{2: true, 3: false} {
		var log bytes.Buffer
		tr := &Transport{Options: Options{Log: slog.New(slog.NewTextHandler(&log, nil))}}
		a := &raft.AppendEntriesRequest{Term: 2, PrevLogEntry: 9, PrevLogTerm: 2}
		tr.recordProgress("b", a, &raft.AppendEntriesResponse{Term: 2, LastLog: 9, Success: true}, nil)
		tr.recordProgress("b", a, &raft.AppendEntriesResponse{Term: followerTerm, LastLog: 7}, nil)
		if (log.Len() > 0) != wantWarning {
			t.Errorf("a follower in term %d: logged %q", followerTerm, log.String())
		}
	}
}

func TestOldestNeededFollowsSnapshotAndEntries(t *testing.T) {
	clustertest.RunWithFakeClock(t, func(t *testing.T) {
		f, store := newFakeFollower(t), newLeaderStore(t)
		l := newTransportWithPeer(t, func(q rpc.Request) { q.Respond(appendResponse(true), nil) })
		l.Group, l.Fetches = groupID, new(FetchCounters)
		store.takeSnapshot(10, clustertest.Segment(1, 1<<10))
		q, data := store.request()
		defer data.Close()

		expect := func(when string, term, want uint64) {
			t.Helper()
			index, isKnown := l.OldestNeeded("peer", term)
			if isKnown != (want > 0) || isKnown && index != want {
				t.Errorf("%s: got %d, %t; want %d", when, index, isKnown, want)
			}
		}
		install := func(serve func(net.Conn)) error {
			l.DialBulk = func(context.Context, string) (net.Conn, error) {
				near, far := bufferedPipe()
				serve(far)
				return near, nil
			}
			return l.InstallSnapshot("", "peer", q, new(raft.InstallSnapshotResponse), data)
		}

		if install(func(c net.Conn) { c.Close() }) == nil {
			t.Fatal("a transfer to a closed connection has succeeded")
		}
		expect("after a failed transfer", q.Term, 0)

		clustertest.Must(t, install(func(c net.Conn) { f.serve(c) }))
		expect("after a snapshot", q.Term, 10)
		expect("in a later term", q.Term+1, 0)

		a := &raft.AppendEntriesRequest{Term: q.Term, PrevLogEntry: 10, Entries: entriesOf(1, 1)}
		l.recordProgress("peer", a, &raft.AppendEntriesResponse{Success: true}, nil)
		expect("after two entries", q.Term, 12)

		l.recordProgress("peer", a, &raft.AppendEntriesResponse{LastLog: 12}, nil)
		expect("after a refused request", q.Term, 0)
	})
}
