package tidy

import (
	"go/ast"
	"go/token"
	"path"
	"slices"
	"strconv"
	"strings"
)

// oldestLevel names the feature level of the last release. No node serves below it; see ADR 110.
const oldestLevel = "LevelOldest"

// refusingFiles may check older levels, because they keep such peers out.
var refusingFiles = []string{
	"node/level.go",                     // nodes
	"node/groups/bootstrap.go",          // the initial members of a new cluster
	"broker/standby/level.go",           // a primary or a standby
	"management/command/nodeversion.go", // the nodes of a command
}

// Levels reports checks of a feature level that every running cluster has. Only the readers of stored data, in files
// named legacy*.go, have a reason for one.
func Levels(t *Tree) (violations []Violation) {
	values := levelConstants(t)
	isOldLevel := func(e ast.Expr) bool {
		value, isNamed := values[nameOf(e)]
		if !isNamed {
			value = integerOf(e)
		}
		return value > 0 && value <= values[oldestLevel] // 0 stands for an unknown level
	}

	for _, f := range t.Files {
		readsOldData := strings.HasPrefix(path.Base(f.Path), "legacy")
		if f.isTestCode() || readsOldData || slices.Contains(refusingFiles, f.Path) {
			continue
		}

		ast.Inspect(f.AST, func(n ast.Node) bool {
			if comparesLevel(n, isOldLevel) {
				violations = append(violations, t.violation(n.Pos(), "checks a feature level that every running cluster has: delete the check, or move a reader of stored data to a legacy*.go file"))
			}
			return true
		})
	}
	return violations
}

// comparesLevel reports whether n compares a feature level with an operand for which isOld is true.
func comparesLevel(n ast.Node, isOld func(ast.Expr) bool) bool {
	e, ok := n.(*ast.BinaryExpr)
	if !ok || e.Op.Precedence() != token.EQL.Precedence() {
		return false
	}
	return isLevel(e.X) && isOld(e.Y) || isLevel(e.Y) && isOld(e.X)
}

// isLevel recognizes level, x.Level, x.Level() and longer names that end like them.
func isLevel(e ast.Expr) bool {
	if call, ok := e.(*ast.CallExpr); ok {
		e = call.Fun
	}
	return strings.HasSuffix(strings.ToLower(nameOf(e)), "level")
}

// levelConstants returns the values of the integer constants whose names begin with "level", in either case.
func levelConstants(t *Tree) map[string]int {
	values := map[string]int{}
	for _, f := range t.Files {
		if f.isTestCode() {
			continue
		}
		for name, object := range f.AST.Scope.Objects {
			spec, ok := object.Decl.(*ast.ValueSpec)
			if ok && len(spec.Values) == 1 && strings.HasPrefix(strings.ToLower(name), "level") {
				values[name] = integerOf(spec.Values[0])
			}
		}
	}
	return values
}

// nameOf returns "x" for x and for p.x, and otherwise "".
func nameOf(e ast.Expr) string {
	switch e := e.(type) {
	case *ast.Ident:
		return e.Name
	case *ast.SelectorExpr:
		return e.Sel.Name
	}
	return ""
}

// integerOf returns the value of an integer literal, and otherwise 0.
func integerOf(e ast.Expr) int {
	literal, ok := e.(*ast.BasicLit)
	if !ok {
		return 0
	}
	value, _ := strconv.Atoi(literal.Value)
	return value
}
