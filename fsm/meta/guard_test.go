package meta

import "testing"

func TestSequenceStopsAtItsFirstFailure(t *testing.T) {
	failing := PermissionSet{User: "nobody", VHost: "nowhere"}
	entry := AppendEntry(nil, 1, 0,
		Sequence{Count: 3}, UserPut{Name: "before"}, failing, UserPut{Name: "skipped"},
		UserPut{Name: "after"},
		Sequence{Count: 1}, UserPut{Name: "own"},
		failing, UserPut{Name: "last"})

	s := New()
	results, _, err := s.Apply(1, 1, entry)
	if err != nil || results[2].Err == nil || results[3].Err != results[2].Err {
		t.Fatalf("results = %+v, %v, want the failure for the rest of its sequence", results, err)
	}

	for name, exists := range map[string]bool{"before": true, "skipped": false, "after": true, "own": true, "last": true} {
		if got := s.View().User(name) != nil; got != exists {
			t.Errorf("user %s exists: %v, want %v", name, got, exists)
		}
	}
}
