package meta

import "testing"

func TestLateMarkDoesNotOutliveDeclaration(t *testing.T) {
	before, redeclared := &Queue{ID: 7}, &Queue{ID: 7, Redeclared: 9}
	v, _ := New().View().With(MarkConsumed(before))
	if !v.WasConsumed(before) || v.WasConsumed(redeclared) {
		t.Errorf("consumed before the declaration: %v, and after it: %v", v.WasConsumed(before), v.WasConsumed(redeclared))
	}
}
