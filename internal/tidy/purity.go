package tidy

import (
	"fmt"
	"go/ast"
	"go/token"
	"go/types"
	"strconv"

	"golang.org/x/tools/go/packages"
)

// purePackages must be deterministic: replicas that apply the same log must reach the same state, and every
// node must compute the same placement.
var purePackages = []string{"fsm", "mq/queuearg", "broker/topology/arguments", "broker/topology/exchange", "broker/dispatch", "cluster/placement", "internal/cow", "internal/ordered"}

// impureImports are the packages, including their subpackages, that a pure package may not import.
var impureImports = []string{"time", "math/rand", "crypto/rand", "os", "net", "sync", "context", "log", "syscall", "unsafe"}

// mapOrderFuncs lists the functions of package maps that iterate in map order. They are allowed only as the
// argument of a sorting function of package slices.
var (
	mapOrderFuncs = map[string]bool{"Keys": true, "Values": true, "All": true}
	sortingFuncs  = map[string]bool{"Sorted": true, "SortedFunc": true, "SortedStableFunc": true}
)

// TypedFile is a file with the types of its expressions.
type TypedFile struct {
	AST  *ast.File
	Info *types.Info
}

// LoadPure type-checks the pure packages of the module at root, without their tests.
func LoadPure(root string) (*token.FileSet, []TypedFile, error) {
	var patterns []string
	for _, dir := range purePackages {
		patterns = append(patterns, "./"+dir+"/...")
	}
	return loadTyped(root, patterns...)
}

// loadTyped type-checks the packages that match patterns, without their tests.
func loadTyped(root string, patterns ...string) (*token.FileSet, []TypedFile, error) {
	cfg := &packages.Config{
		Mode: packages.NeedName | packages.NeedFiles | packages.NeedSyntax | packages.NeedTypes | packages.NeedTypesInfo | packages.NeedImports,
		Dir:  root,
		Fset: token.NewFileSet(),
	}
	loaded, err := packages.Load(cfg, patterns...)
	if err != nil {
		return nil, nil, fmt.Errorf("load %v: %w", patterns, err)
	}
	var files []TypedFile
	for _, p := range loaded {
		for _, e := range p.Errors {
			return nil, nil, fmt.Errorf("load %s: %w", p.PkgPath, e)
		}
		for _, f := range p.Syntax {
			files = append(files, TypedFile{f, p.TypesInfo})
		}
	}
	return cfg.Fset, files, nil
}

// Purity reports sources of nondeterminism in a file of a pure package: clocks, randomness, the OS,
// concurrency and map order.
func Purity(fset *token.FileSet, f TypedFile) (violations []Violation) {
	add := func(at ast.Node, text string, args ...any) {
		p := fset.Position(at.Pos())
		violations = append(violations, Violation{fmt.Sprintf("%s:%d", p.Filename, p.Line), "a pure package " + fmt.Sprintf(text, args...)})
	}
	for _, spec := range f.AST.Imports {
		if p, err := strconv.Unquote(spec.Path.Value); err == nil && within(p, impureImports...) {
			add(spec, "may not import %s", p)
		}
	}
	sorted := map[ast.Expr]bool{} // arguments of functions that sort
	ast.Inspect(f.AST, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.GoStmt:
			add(n, "may not start a goroutine")
		case *ast.ChanType, *ast.SendStmt, *ast.SelectStmt:
			add(n, "may not use channels")
		case *ast.UnaryExpr:
			if n.Op == token.ARROW {
				add(n, "may not use channels")
			}
		case *ast.RangeStmt:
			for _, under := range underlyingTypes(f.Info.TypeOf(n.X)) {
				switch under.(type) {
				case *types.Map:
					add(n, "may not range over a map: its order differs from run to run")
				case *types.Chan:
					add(n, "may not use channels")
				}
			}
		case *ast.CallExpr:
			switch pkg, name := callee(f.Info, n); {
			case pkg == "slices" && sortingFuncs[name] && len(n.Args) > 0:
				sorted[n.Args[0]] = true
			case pkg == "maps" && mapOrderFuncs[name] && !sorted[n]:
				add(n, "may use maps.%s only inside slices.Sorted: its order differs from run to run", name)
			}
		}
		return true
	})
	return violations
}

// underlyingTypes returns the possible underlying types of t: one, unless t is a type parameter.
func underlyingTypes(t types.Type) (result []types.Type) {
	param, ok := t.(*types.TypeParam)
	if !ok {
		if t == nil {
			return nil
		}
		return []types.Type{t.Underlying()}
	}
	constraint, ok := param.Constraint().Underlying().(*types.Interface)
	if !ok {
		return nil
	}
	for embedded := range constraint.EmbeddedTypes() {
		union, ok := embedded.(*types.Union)
		if !ok {
			result = append(result, embedded.Underlying())
			continue
		}
		for term := range union.Terms() {
			result = append(result, term.Type().Underlying())
		}
	}
	return result
}

// callee returns the package and name of the package-level function that call invokes.
func callee(info *types.Info, call *ast.CallExpr) (pkg, name string) {
	fun := call.Fun
	if index, ok := fun.(*ast.IndexExpr); ok {
		fun = index.X
	}
	sel, ok := fun.(*ast.SelectorExpr)
	if !ok {
		return "", ""
	}
	if f, ok := info.Uses[sel.Sel].(*types.Func); ok && f.Pkg() != nil {
		return f.Pkg().Path(), f.Name()
	}
	return "", ""
}
