package meta

import "testing"

// Two requests that have read the same version can share an entry. Only the first may write.
func TestIfVersionAdmitsOneWriter(t *testing.T) {
	s, ref := New(), Ref{Kind: RefUser, Name: "ann"}
	for i, tags := range [][2]string{{"first", "second"}, {"third", "fourth"}} {
		condition := IfVersion{Ref: ref, Version: s.View().Version(ref), Count: 1}
		entry := AppendEntry(nil, 1, 0, condition, UserPut{Name: "ann", Tags: tags[:1]}, condition, UserPut{Name: "ann", Tags: tags[1:]}, UserPut{Name: tags[1]})

		results, _, err := s.Apply(uint64(i+1), 1, entry)
		if err != nil || results[1].Err != nil || results[3].Err == nil {
			t.Fatalf("results = %+v, %v, want only the second write to fail", results, err)
		}
		if v := s.View(); v.User("ann").Tags[0] != tags[0] || v.User(tags[1]) == nil {
			t.Errorf("tags = %q, want %s, and the unguarded user", v.User("ann").Tags, tags[0])
		}
	}
}
