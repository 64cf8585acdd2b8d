package cluster

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"io"
	"slices"
	"sync"

	"warren/cluster/raftgroup"
)

// journal is a Machine that records its entries and role changes.
type journal struct {
	mu      sync.Mutex
	entries []string
	indexes []uint64
	roles   []string // "lead 2", "follow"
}

func (l *journal) Apply(batch []raftgroup.Entry) []any {
	l.mu.Lock()
	defer l.mu.Unlock()
	results := make([]any, len(batch))
	for i, e := range batch {
		l.entries = append(l.entries, string(e.Data))
		l.indexes = append(l.indexes, e.Index)
		results[i] = "did " + string(e.Data)
	}
	return results
}

type journalSnapshot struct{ text []byte }

func (s journalSnapshot) WriteTo(w io.Writer) (int64, error) {
	n, err := w.Write(s.text)
	return int64(n), err
}
func (journalSnapshot) Release() {}

func (l *journal) Snapshot() (raftgroup.Snapshot, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	var b bytes.Buffer
	for i, e := range l.entries {
		b.Write(binary.LittleEndian.AppendUint64(nil, l.indexes[i]))
		b.WriteString(e + "\n")
	}
	return journalSnapshot{b.Bytes()}, nil
}

func (l *journal) Restore(r io.Reader) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	b, err := io.ReadAll(r)
	if err != nil {
		return err
	}
	l.entries, l.indexes = nil, nil
	for len(b) > 0 {
		end := 8 + bytes.IndexByte(b[8:], '\n')
		l.indexes = append(l.indexes, binary.LittleEndian.Uint64(b))
		l.entries = append(l.entries, string(b[8:end]))
		b = b[end+1:]
	}
	return nil
}

func (l *journal) Lead(term uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.roles = append(l.roles, fmt.Sprintf("lead %d, %d applied", term, len(l.entries)))
}

func (l *journal) Follow() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.roles = append(l.roles, "follow")
}

func (l *journal) read() (entries, roles []string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Clone(l.entries), slices.Clone(l.roles)
}

// proposeTo proposes one entry and waits for its result.
func proposeTo(g *raftgroup.Group, text string) (any, error) {
	type outcome struct {
		result any
		err    error
	}
	done := make(chan outcome, 1)
	g.Propose([]byte(text), func(r any, err error) { done <- outcome{r, err} })
	a := <-done
	return a.result, a.err
}
