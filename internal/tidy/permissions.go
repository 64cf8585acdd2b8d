package tidy

import (
	"go/ast"
	"slices"
)

// publishChecks are the steps of publish authorization. Calling them individually risks omitting one.
var publishChecks = []string{"AllowPublish", "AllowTopic", "AllowUserID"}

// Permissions reports code that calls those steps instead of using broker/topology/permit.
func Permissions(t *Tree) (violations []Violation) {
	for _, f := range t.Files {
		if f.Test || within(f.Dir, "broker/topology") {
			continue
		}
		for n := range ast.Preorder(f.AST) {
			if s, ok := n.(*ast.SelectorExpr); ok && slices.Contains(publishChecks, s.Sel.Name) {
				violations = append(violations, t.violation(s.Sel.Pos(), "%s is only one step of publish authorization: use broker/topology/permit", s.Sel.Name))
			}
		}
	}
	return violations
}
