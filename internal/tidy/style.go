package tidy

import (
	"go/ast"
	"go/token"
	"path"
	"strconv"
	"strings"
)

// genericNames do not describe the contents of a file or package.
var genericNames = map[string]bool{
	"util": true, "utils": true, "common": true, "helper": true, "helpers": true,
	"type": true, "types": true, "interface": true, "interfaces": true, "misc": true, "base": true,
}

// Names reports files and packages with generic names.
func Names(t *Tree) (violations []Violation) {
	for _, f := range t.Files {
		name := strings.TrimSuffix(strings.TrimSuffix(path.Base(f.Path), ".go"), "_test")
		if genericNames[name] {
			violations = append(violations, t.violation(f.AST.Pos(), "generic file name %s: name the file for its contents", name))
		}
		if dir := path.Base(f.Dir); genericNames[dir] {
			violations = append(violations, t.violation(f.AST.Pos(), "generic package name %s: name the package for what it does", dir))
		}
	}
	return violations
}

const simtimeDir = "internal/simtime"

// Statements reports goto and init everywhere, and time.Sleep in tests, which should wait for a condition or
// use simulated time. A file that imports simtime or synctest may sleep. Only simtime may start a bubble.
func Statements(t *Tree) (violations []Violation) {
	for _, f := range t.Files {
		clock, synctest := importName(f.AST, "time"), importName(f.AST, "testing/synctest")
		realTime := f.Test && synctest == "" && importName(f.AST, module+"/"+simtimeDir) == ""
		ast.Inspect(f.AST, func(n ast.Node) bool {
			switch n := n.(type) {
			case *ast.BranchStmt:
				if n.Tok == token.GOTO {
					violations = append(violations, t.violation(n.Pos(), "has a goto"))
				}
			case *ast.FuncDecl:
				if n.Recv == nil && n.Name.Name == "init" {
					violations = append(violations, t.violation(n.Pos(), "has an init function: initialize explicitly"))
				}
			case *ast.SelectorExpr:
				x, ok := n.X.(*ast.Ident)
				if ok && realTime && clock != "" && x.Name == clock && x.Obj == nil && n.Sel.Name == "Sleep" {
					violations = append(violations, t.violation(n.Pos(), "a test sleeps: wait for the condition, or use simtime.Test"))
				}
				if ok && x.Name == synctest && n.Sel.Name == "Test" && f.Dir != simtimeDir {
					violations = append(violations, t.violation(n.Pos(), "calls synctest.Test, which can abort the race detector: use simtime.Test"))
				}
			}
			return true
		})
	}
	return violations
}

// importName returns the name under which f imports a package, or "" if it does not.
func importName(f *ast.File, importPath string) string {
	for _, spec := range f.Imports {
		if p, err := strconv.Unquote(spec.Path.Value); err != nil || p != importPath {
			continue
		}
		if spec.Name != nil {
			return spec.Name.Name
		}
		return path.Base(importPath)
	}
	return ""
}
