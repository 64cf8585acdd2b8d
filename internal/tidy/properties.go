package tidy

import "go/ast"

// StoredProperties reports calls of mq.Content.Properties outside mq and the tests. Those bytes have the encoding
// of the message's publisher, so only package format may interpret them.
func StoredProperties(t *Tree) (violations []Violation) {
	for _, f := range t.Files {
		if f.Test || within(f.Dir, "mq", "test") {
			continue
		}
		ast.Inspect(f.AST, func(n ast.Node) bool {
			if call, ok := n.(*ast.CallExpr); ok && len(call.Args) == 0 {
				if method, ok := call.Fun.(*ast.SelectorExpr); ok && method.Sel.Name == "Properties" {
					violations = append(violations, t.violation(n.Pos(), "reads stored properties, which may be in any encoding: use mq/format"))
				}
			}
			return true
		})
	}
	return violations
}
