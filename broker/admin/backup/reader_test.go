package backup

import (
	"context"
	"strings"
	"testing"

	"warren/fsm/meta"
)

// viewSequence returns its Views in turn, and then repeats the last one.
type viewSequence struct{ views []*meta.View }

func (s *viewSequence) Located(context.Context) (meta.Current, error) {
	v := s.views[0]
	if len(s.views) > 1 {
		s.views = s.views[1:]
	}
	return meta.Certify(v), nil
}

func (*viewSequence) AwaitVisible(context.Context, uint64) error { return nil }

func standbyView(t *testing.T, round uint64) *meta.View {
	s := meta.New()
	level := meta.SetLevel(meta.LevelNewest)
	if _, _, err := s.Apply(1, 1, meta.AppendEntry(nil, 1, 0, level, meta.SiteChange{Role: meta.SiteStandby, Round: round})); err != nil {
		t.Fatal(err)
	}
	return s.View()
}

func TestOpenRefusesAStandbyThatBecomesIncompleteMeanwhile(t *testing.T) {
	views := &viewSequence{[]*meta.View{standbyView(t, 7), standbyView(t, 0)}}
	r, err := Open(t.Context(), nil, views, nil, func() int64 { return 0 }, false)
	if err == nil {
		r.Close(t.Context())
	}
	if err == nil || !strings.Contains(err.Error(), "catching up") {
		t.Errorf("got %v, want a refusal", err)
	}
}
