package tidy

import (
	"go/ast"
	"slices"
)

// publishChecks are the steps of publish authorization. Calling them individually risks omitting one.
var publishChecks = []string{"AllowPublish", "AllowTopic", "AllowUserID"}

// Permissions reports code that calls those steps instead of using broker/topology/permit.
func Permissions(t *Tree) (faults []Fault) {
	for _, f := range t.Files {
		if f.Test || within(f.Room, "broker/topology") {
			continue
		}
		for n := range ast.Preorder(f.AST) {
			if s, ok := n.(*ast.SelectorExpr); ok && slices.Contains(publishChecks, s.Sel.Name) {
				faults = append(faults, t.violation(s.Sel.Pos(), "%s is only a part of the check of a publish: use broker/topology/permit", s.Sel.Name))
			}
		}
	}
	return faults
}
