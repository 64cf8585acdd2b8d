package restart

import (
	"slices"
	"testing"

	"warren/fsm/dependency"
	"warren/fsm/meta"
	"warren/mq"
)

func TestGroupsBehind(t *testing.T) {
	state := meta.New()
	apply := func(index uint64, op meta.Op) *meta.View {
		if _, _, err := state.Apply(index, 1, meta.AppendEntry(nil, 1, 0, op)); err != nil {
			t.Fatal(err)
		}
		return state.View()
	}
	apply(10, meta.SiteChange{Role: meta.SiteStandby})
	const afterLostSkip = 5 << 20
	started := apply(13, skipAbove(reports{1: {Incarnation: afterLostSkip, Round: afterLostSkip}}))
	recovered := apply(14, meta.MarkRecovered(1))
	needing := func(g mq.GroupID, x dependency.Position) (r dependency.Report) {
		r.Add(dependency.Need{Group: g, Position: x})
		return r
	}
	var history dependency.History
	history.Advance(2, 100)
	history.Advance(3, 300)
	for name, c := range map[string]struct {
		report dependency.Report
		behind []mq.GroupID
	}{
		"the last restored index":     {needing(0, dependency.Position{Count: 10}), nil},
		"a lost index":                {needing(0, dependency.Position{Count: 11}), []mq.GroupID{0}},
		"an index after the start":    {needing(0, dependency.Position{Count: recovered.Index()}), nil},
		"the last restored round":     {dependency.Report{Round: 1}, nil},
		"an index after a lost start": {needing(0, dependency.Position{Count: afterLostSkip + 9}), []mq.GroupID{0}},
		"a lost round":                {dependency.Report{Round: 2}, []mq.GroupID{0}},
		"a round after a lost start":  {dependency.Report{Round: afterLostSkip}, []mq.GroupID{0}},
		"a round after the start":     {dependency.Report{Round: started.Site().Revision}, nil},
		"a restored entry":            {needing(2, history[0]), nil},
		"a lost entry":                {needing(2, dependency.Position{Term: 2, BeganMs: 100, Count: 2}), []mq.GroupID{2}},
		"a repeated term":             {needing(2, dependency.Position{Term: 3, BeganMs: 200, Count: 1}), []mq.GroupID{2}},
		"a group without a leader":    {needing(3, history[0]), nil},
	} {
		all := reports{1: c.report, 2: {History: history}}
		if got := groupsBehind(started, all, all); !slices.Equal(got, c.behind) {
			t.Errorf("%s: groups %v are behind, want %v", name, got, c.behind)
		}
		if got := groupsBehind(recovered, all, all); len(got) > 0 {
			t.Errorf("%s: groups %v are behind after a recovery", name, got)
		}
	}
}
