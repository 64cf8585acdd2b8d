package raftlog

import (
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"testing"

	"github.com/hashicorp/raft"
)

// bbolt needs an *os.File, so its writes bypass vfs and cannot have fail points. Instead, in some rounds of
// TestTorture the child only stores votes, as fast as it can, and is killed at a random time.

const (
	// Every voteCompactEvery terms, all but the last voteEntriesKept entries are deleted.
	voteEntriesKept  = 50
	voteCompactEvery = 7
)

// candidateName returns a group's vote in a term. Its length varies, to shift the layout of the file.
func candidateName(gid, term uint64) string { return fmt.Sprintf("%0*d-%d", term%300+1, term, gid) }

func boltPath(dir string, gid uint64) string { return filepath.Join(dir, fmt.Sprint("bolt", gid)) }

// runVoteLoop stores an entry, a term and a vote for each successive term, and periodically deletes old
// entries.
func runVoteLoop(dir string, gid uint64) {
	b, err := OpenBolt(boltPath(dir, gid), Options{Log: slog.New(slog.DiscardHandler), Fatal: func(err error) { panic(err) }, CacheBytes: -1, HungAfter: testHungAfter})
	if err != nil {
		panic(err)
	}
	last, err := b.LastIndex()
	for term := last + 1; err == nil; term++ {
		reportToParent("vote %d %d", gid, term)
		err = errors.Join(b.StoreLog(tortureEntry(gid, term, term)), b.SetUint64(raftKeys[0], term),
			b.SetUint64(raftKeys[1], term), b.Set(raftKeys[2], []byte(candidateName(gid, term))))
		if err == nil && term%voteCompactEvery == 0 && term > voteEntriesKept {
			err = b.DeleteRange(0, term-voteEntriesKept)
		}
		if err == nil {
			reportToParent("voted %d", gid)
		}
	}
	panic(err)
}

// voteModel is the parent's model of a group's Bolt. Each step writes the entry, the current term, the vote's
// term and the vote, in that order.
type voteModel struct {
	acked   [4]uint64 // for each of the four writes, the last term that was acknowledged or recovered
	first   uint64    // earlier entries are deleted
	pending uint64    // the term of the latest step
}

// markAcked records that the latest step completed.
func (v *voteModel) markAcked() {
	for i := range v.acked {
		v.acked[i] = v.pending
	}
	if v.pending%voteCompactEvery == 0 && v.pending > voteEntriesKept {
		v.first = v.pending - voteEntriesKept + 1
	}
}

// checkVotes checks a group's Bolt against the model, and updates the model to match.
func (v *voteModel) checkVotes(t *testing.T, dir string, gid uint64) {
	t.Helper()
	b, err := OpenBolt(boltPath(dir, gid), uncachedBoltOptions(t))
	if err != nil {
		t.Fatal(err)
	}
	defer b.Close()
	first, last, err := b.bounds()
	if err != nil {
		t.Fatal(err)
	}
	found := [4]uint64{last, storedUint64(t, b, raftKeys[0]), storedUint64(t, b, raftKeys[1]), v.acked[3]}
	name, _ := b.Get(raftKeys[2])
	if v.pending > v.acked[3] && string(name) == candidateName(gid, v.pending) {
		found[3] = v.pending
	}
	ok := found[3] == 0 && len(name) == 0 || string(name) == candidateName(gid, found[3])
	for i, got := range found {
		ok = ok && (got == v.acked[i] || got == v.pending && (i == 0 || found[i-1] == v.pending))
	}
	if maxFirst := max(last, voteEntriesKept) - voteEntriesKept + 1; !ok || first < v.first || last > 0 && first > maxFirst {
		t.Fatalf("group %d: entries %d..%d, term %d, vote term %d, vote %.20q; model: acknowledged %v, first index %d, pending %d",
			gid, first, last, found[1], found[2], name, v.acked, v.first, v.pending)
	}
	for i := first; i <= last && last > 0; i++ {
		var l raft.Log
		if err := b.GetLog(i, &l); err != nil || l.Term != i || dataHash(&l) != dataHash(tortureEntry(gid, i, i)) {
			t.Fatalf("group %d, entry %d: term %d, %v", gid, i, l.Term, err)
		}
	}
	v.acked, v.first, v.pending = found, first, last
}

// storedUint64 returns the number stored under k, or 0.
func storedUint64(t *testing.T, b *Bolt, k []byte) uint64 {
	t.Helper()
	n, err := b.GetUint64(k)
	if err != nil && err.Error() != "not found" {
		t.Fatal(err)
	}
	return n
}
