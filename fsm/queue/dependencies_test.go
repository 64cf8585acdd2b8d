package queue

import (
	"reflect"
	"testing"

	"warren/fsm/dependency"
)

func TestDependenciesLastUntilARecovery(t *testing.T) {
	s := New()
	record := func(wanted dependency.Set) {
		t.Helper()
		if err := s.Apply(2, s.AppendDependencies(AppendEntry(nil, 2, 7), &wanted), &Effects{}); err != nil {
			t.Fatal(err)
		}
		digest := s.Digest()
		if err := s.Restore(s.AppendTo(nil)); err != nil || s.Digest() != digest {
			t.Fatalf("a snapshot changes the state: %v", err)
		}
		if got := s.DependencyReport().Set; !reflect.DeepEqual(got, wanted) || s.AppendDependencies(nil, &wanted) != nil {
			t.Fatalf("recorded %v, want %v", got, wanted)
		}
	}
	record(dependency.Set{Needs: []dependency.Need{{Group: 3, Position: dependency.Position{Term: 1, Count: 5}}}})
	record(dependency.Set{Recovery: 1})
	if want := (dependency.Position{Term: 2, BeganMs: 7, Count: 2}); s.Position() != want {
		t.Errorf("the position is %v, want %v", s.Position(), want)
	}
	if s.lastTicket < 1000<<ticketTermBits {
		t.Errorf("a lost term may have used the tickets after %d", s.lastTicket)
	}
}

func TestEntryNeedsAreReadBeforeApply(t *testing.T) {
	wanted := dependency.Set{Needs: []dependency.Need{dependency.LogNeed(3, 2, 70)}}
	for _, entry := range [][]byte{AppendEntry(nil, 2, 7), AppendKeepTurns(AppendEntry(nil, 2, 7))} {
		if got := EntryNeeds(entry); got != nil {
			t.Errorf("an entry without a record needs %v", got)
		}
		if got := EntryNeeds(New().AppendDependencies(entry, &wanted)); !reflect.DeepEqual(got, wanted.Needs) {
			t.Errorf("got %v, want %v", got, wanted.Needs)
		}
	}
}

// A report is encoded after the shard's lock is released.
func TestDependencyReportOutlastsLaterEntries(t *testing.T) {
	s := New()
	need := func(count uint64) {
		t.Helper()
		wanted := dependency.Set{Needs: []dependency.Need{{Group: 3, Position: dependency.Position{Term: 1, Count: count}}}}
		if err := s.Apply(2, s.AppendDependencies(AppendEntry(nil, 2, 7), &wanted), &Effects{}); err != nil {
			t.Fatal(err)
		}
	}

	need(5)
	report := s.DependencyReport()
	need(6)

	if report.Needs[0].Position.Count != 5 || report.History.Last().Count != 1 {
		t.Errorf("the report has become %+v", report)
	}
}
