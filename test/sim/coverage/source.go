package main

import (
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"path"
	"strings"
)

// measuredDir holds the replicated state machines.
const measuredDir = "fsm"

// source is what the report needs of the measured code. Names have the form package.Name or package.Type.Method.
type source struct {
	functions map[string]site
	constants map[string]*constant
}

// site is a place in the code whose execution a profile shows.
type site struct {
	file string
	position
	opensBody bool // it stands for the statements that follow it, instead of the statement that contains it
}

// constant has the uses of a package's constant.
type constant struct {
	typeName string
	// ownCases are the bodies that run only for this value, and sharedCases those that also run for others.
	ownCases, sharedCases []site
	// guarded are the bodies of the if and for statements whose conditions mention it.
	guarded []site
	// writes are its uses other than in comparisons.
	writes []site
}

func isLegacy(file string) bool { return strings.HasPrefix(path.Base(file), "legacy") }

func readSource(module fs.FS) (*source, error) {
	fset, files := token.NewFileSet(), []*ast.File{}
	err := fs.WalkDir(module, measuredDir, func(name string, _ fs.DirEntry, err error) error {
		if err != nil || path.Ext(name) != ".go" || strings.HasSuffix(name, "_test.go") || isLegacy(name) {
			return err
		}

		text, err := fs.ReadFile(module, name)
		if err != nil {
			return err
		}
		file, err := parser.ParseFile(fset, name, text, parser.SkipObjectResolution)
		files = append(files, file)
		return err
	})
	if err != nil {
		return nil, err
	}

	src := &source{functions: map[string]site{}, constants: map[string]*constant{}}
	for _, file := range files {
		scanner{src, fset, file.Name.Name}.addConstants(file)
	}
	for _, file := range files {
		scanner{src, fset, file.Name.Name}.addFunctions(file)
	}
	return src, nil
}

// scanner adds the files of one package to a source.
type scanner struct {
	*source
	fset *token.FileSet
	pkg  string
}

func (s scanner) siteAt(pos token.Pos, opensBody bool) site {
	p := s.fset.Position(pos)
	return site{p.Filename, position{p.Line, p.Column}, opensBody}
}

func (s scanner) addConstants(file *ast.File) {
	for _, decl := range file.Decls {
		group, ok := decl.(*ast.GenDecl)
		if !ok || group.Tok != token.CONST {
			continue
		}

		typeName := ""
		for _, spec := range group.Specs {
			spec := spec.(*ast.ValueSpec)
			if len(spec.Values) > 0 { // otherwise it repeats the previous line
				typeName = firstName(spec.Type)
			}
			for _, name := range spec.Names {
				s.constants[s.pkg+"."+name.Name] = &constant{typeName: typeName}
			}
		}
	}
}

// firstName returns the first identifier of a type, such as T for *T[K], or "".
func firstName(t ast.Expr) string {
	if t == nil {
		return ""
	}
	for n := range ast.Preorder(t) {
		if name, ok := n.(*ast.Ident); ok {
			return name.Name
		}
	}
	return ""
}

func (s scanner) addFunctions(file *ast.File) {
	for _, decl := range file.Decls {
		f, ok := decl.(*ast.FuncDecl)
		if !ok {
			continue
		}

		name := f.Name.Name
		if f.Recv != nil {
			name = firstName(f.Recv.List[0].Type) + "." + name
		}
		s.functions[s.pkg+"."+name] = s.siteAt(f.Body.Lbrace, true)
		ast.PreorderStack(f.Body, nil, s.addUse)
	}
}

// addUse records a node if it names a constant. stack has its ancestors.
func (s scanner) addUse(n ast.Node, stack []ast.Node) bool {
	name, ok := n.(*ast.Ident)
	if !ok || s.constants[s.pkg+"."+name.Name] == nil {
		return true
	}
	c := s.constants[s.pkg+"."+name.Name]

	// In byte(Name), the conversion stands for the constant.
	for isConversion(stack[len(stack)-1]) {
		stack = stack[:len(stack)-1]
	}

	switch parent := stack[len(stack)-1].(type) {
	case *ast.SelectorExpr: // a field or a method with the same name
	case *ast.CaseClause:
		c.addCase(s.siteAt(parent.Colon, true), len(parent.List) == 1)
	case *ast.BinaryExpr:
		s.addComparison(c, parent, stack)
	default:
		c.writes = append(c.writes, s.siteAt(name.Pos(), false))
	}
	return true
}

func isConversion(n ast.Node) bool {
	call, ok := n.(*ast.CallExpr)
	return ok && len(call.Args) == 1 && firstName(call.Fun) == "byte"
}

// addComparison records the body that depends on a comparison with a constant, if there is one.
func (s scanner) addComparison(c *constant, comparison *ast.BinaryExpr, stack []ast.Node) {
	isRequired := true
	for i := len(stack) - 2; i >= 0; i-- {
		var body site
		switch n := stack[i].(type) {
		case *ast.BinaryExpr:
			isRequired = isRequired && n.Op == token.LAND
			continue
		case *ast.ParenExpr:
			continue
		case *ast.IfStmt:
			body = s.siteAt(n.Body.Lbrace, true)
		case *ast.ForStmt:
			body = s.siteAt(n.Body.Lbrace, true)
		case *ast.CaseClause:
			body, isRequired = s.siteAt(n.Colon, true), isRequired && len(n.List) == 1
		default:
			return
		}

		c.guarded = append(c.guarded, body)
		if comparison.Op == token.EQL && isRequired {
			c.addCase(body, true)
		}
		return
	}
}

func (c *constant) addCase(body site, isOwn bool) {
	if isOwn {
		c.ownCases = append(c.ownCases, body)
	} else {
		c.sharedCases = append(c.sharedCases, body)
	}
}
