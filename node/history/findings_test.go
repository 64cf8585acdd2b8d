package history

import (
	"testing"

	"warren/management/diagnosis"
)

func TestNoticeThatBecomesAWarningIsAnIncident(t *testing.T) {
	r := openRecorder(t.TempDir(), 1<<30)
	for _, level := range []diagnosis.Level{diagnosis.Notice, diagnosis.Warning, diagnosis.Notice} {
		f := diagnosis.Finding{Kind: diagnosis.OldMessages, Level: level, Phrase: diagnosis.NewPhrase(string(level), diagnosis.Values{})}
		r.recordFindings(&diagnosis.Report{Findings: []diagnosis.Finding{f}})
	}
	events := r.Events(0)
	if len(events) != 1 {
		t.Fatalf("got %d events, want 1", len(events))
	}
	if events[0].Level != diagnosis.Warning || events[0].Phrase.Text != "warning" {
		t.Errorf("got a %s with the text %q, want the warning", events[0].Level, events[0].Phrase.Text)
	}
}
