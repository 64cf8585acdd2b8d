package transport

import (
	"bytes"
	"log/slog"
	"testing"

	"github.com/hashicorp/raft"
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
