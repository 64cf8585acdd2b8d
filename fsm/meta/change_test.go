package meta

import (
	"bytes"
	"slices"
	"testing"
)

func TestAttribution(t *testing.T) {
	a, b, c := UserPut{Name: "a"}, UserPut{Name: "b"}, UserPut{Name: "c"}
	plain, reporting := New(), New()
	reporting.ReportEdits(true)
	if _, _, err := plain.Apply(1, 1, AppendEntry(nil, 1, 0, a, b, c)); err != nil {
		t.Fatal(err)
	}
	_, changes, err := reporting.Apply(1, 1, AppendEntry(nil, 1, 0, a, b, Attribution{"ann", 1}, c))
	var got []string
	for _, change := range changes {
		if edit, ok := change.(Edited[User]); ok {
			got = append(got, edit.New.Name+":"+edit.By)
		}
	}
	if want := []string{"a:", "b:ann", "c:"}; err != nil || !slices.Equal(got, want) {
		t.Errorf("got %q, %v, want %q", got, err, want)
	}
	if !bytes.Equal(plain.View().AppendTo(nil), reporting.View().AppendTo(nil)) {
		t.Error("Attribution or ReportEdits changed the replicated state")
	}
}
