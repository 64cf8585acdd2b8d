package queue

import (
	"bytes"
	"testing"
)

func TestRequiredViewOnlyRisesAndSurvivesSnapshot(t *testing.T) {
	s, restored := New(), New()
	apply := func(parts []byte) {
		t.Helper()
		if err := s.Apply(1, append(AppendEntry(nil, 1, 0), parts...), new(Effects)); err != nil {
			t.Fatal(err)
		}
	}
	apply(appendStartCounting(AppendReserve(nil, 7, 0)))
	before, digestBefore := s.AppendTo(nil), s.Digest()
	apply(AppendRequireView(AppendRequireView(nil, 7, 90), 7, 80))
	if err := restored.Restore(s.AppendTo(nil)); err != nil {
		t.Fatal(err)
	}
	if got := restored.Queue(7).RequiredView(); got != 90 {
		t.Errorf("RequiredView() = %d, want 90", got)
	}
	if restored.Digest() != s.Digest() || s.Digest() == digestBefore {
		t.Errorf("digests: %x before, %x after, %x restored", digestBefore, s.Digest(), restored.Digest())
	}
	apply(AppendReserve(AppendDelete(nil, 7), 7, 0))
	if !bytes.Equal(s.AppendTo(nil), before) {
		t.Error("the snapshot keeps the newer format after the queue's deletion")
	}
}
