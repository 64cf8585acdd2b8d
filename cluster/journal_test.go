package cluster

import (
	"warren/cluster/clustertest"
	"warren/cluster/raftgroup"
)

// journal is a Machine that records its entries and role changes.
type journal struct{ clustertest.Journal }

func (j *journal) Apply(batch []raftgroup.Entry) []any {
	j.Mu.Lock()
	defer j.Mu.Unlock()
	results := make([]any, len(batch))
	for i, e := range batch {
		results[i] = j.AppendLocked(e.Index, e.Data)
	}
	return results
}

func (j *journal) Snapshot() (raftgroup.Snapshot, error) { return j.Capture(), nil }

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
