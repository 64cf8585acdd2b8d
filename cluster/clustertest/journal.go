package clustertest

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"io"
	"slices"
	"sync"
)

// Journal is a state machine that records its entries and role changes. This package cannot import raftgroup,
// whose tests import it, so each test adds the Apply and Snapshot methods of raftgroup.Machine itself.
type Journal struct {
	Mu      sync.Mutex
	Entries []string
	Indexes []uint64
	roles   []string // "lead 2, 5 applied", "follow"
}

// AppendLocked records an entry and returns its result. The caller holds Mu.
func (j *Journal) AppendLocked(index uint64, data []byte) any {
	j.Entries = append(j.Entries, string(data))
	j.Indexes = append(j.Indexes, index)
	return "did " + string(data)
}

// JournalSnapshot holds the encoded entries of a Journal.
type JournalSnapshot []byte

// WriteTo implements io.WriterTo.
func (s JournalSnapshot) WriteTo(w io.Writer) (int64, error) {
	n, err := w.Write(s)
	return int64(n), err
}

// Release does nothing.
func (JournalSnapshot) Release() {}

// Capture returns a snapshot of the entries.
func (j *Journal) Capture() (s JournalSnapshot) {
	j.Mu.Lock()
	defer j.Mu.Unlock()
	for i, e := range j.Entries {
		s = append(binary.LittleEndian.AppendUint64(s, j.Indexes[i]), e+"\n"...)
	}
	return s
}

// Restore replaces the entries with those of a snapshot.
func (j *Journal) Restore(r io.Reader) error {
	j.Mu.Lock()
	defer j.Mu.Unlock()
	b, err := io.ReadAll(r)
	if err != nil {
		return err
	}
	j.Entries, j.Indexes = nil, nil
	for len(b) > 0 {
		end := 8 + bytes.IndexByte(b[8:], '\n')
		j.AppendLocked(binary.LittleEndian.Uint64(b), b[8:end])
		b = b[end+1:]
	}
	return nil
}

// Lead records the start of a term as leader.
func (j *Journal) Lead(term uint64) {
	j.Mu.Lock()
	defer j.Mu.Unlock()
	j.roles = append(j.roles, fmt.Sprintf("lead %d, %d applied", term, len(j.Entries)))
}

// Follow records the loss of leadership.
func (j *Journal) Follow() {
	j.Mu.Lock()
	defer j.Mu.Unlock()
	j.roles = append(j.roles, "follow")
}

// Read returns copies of the entries and role changes.
func (j *Journal) Read() (entries, roles []string) {
	j.Mu.Lock()
	defer j.Mu.Unlock()
	return slices.Clone(j.Entries), slices.Clone(j.roles)
}
