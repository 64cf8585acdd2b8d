package raftgroup

import (
	"testing"

	"github.com/hashicorp/raft"
)

func TestFullRequestIsExtendedByCommittedEntriesOnly(t *testing.T) {
	for _, c := range []struct {
		commit     uint64
		entryBytes int
		want       int
	}{
		{commit: 10, want: batchEntries},
		{commit: 40, want: 40},
		{commit: 400, want: catchUpEntries},
		{commit: 400, entryBytes: catchUpBytes / 32, want: 32},
	} {
		log, a := raft.NewInmemStore(), &raft.AppendEntriesRequest{Term: 1, LeaderCommitIndex: c.commit}
		data := make([]byte, c.entryBytes)
		for index := uint64(1); index <= 400; index++ {
			l := &raft.Log{Index: index, Term: 1, Data: data}
			if err := log.StoreLog(l); err != nil {
				t.Fatal(err)
			}
			if index <= batchEntries {
				a.Entries = append(a.Entries, l)
			}
		}

		catchUpTransport{log: log}.extend(a)
		if len(a.Entries) != c.want || a.Entries[c.want-1].Index != uint64(c.want) {
			t.Errorf("%+v: the request has %d entries", c, len(a.Entries))
		}
	}
}
