package tidy

import "go/ast"

// LongTests reports uses of testing.Short. A test that only -short shortens would run at full size in a plain
// `go test ./...`.
func LongTests(t *Tree) (violations []Violation) {
	for _, f := range t.Files {
		if f.Dir == "internal/longtest" {
			continue
		}
		ast.Inspect(f.AST, func(n ast.Node) bool {
			selector, ok := n.(*ast.SelectorExpr)
			if !ok || selector.Sel.Name != "Short" {
				return true
			}
			pkg, ok := selector.X.(*ast.Ident)
			if ok && pkg.Name == "testing" {
				violations = append(violations, t.violation(n.Pos(), "long tests are opt-in: use longtest.Require or longtest.Enabled"))
			}
			return true
		})
	}
	return violations
}
