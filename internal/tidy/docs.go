package tidy

import (
	"go/ast"
	"go/token"
)

// Docs reports packages and exported identifiers without a doc comment.
//
// A constant needs no comment if its group has one or if it has a declared type. Neither does a one-line
// method, such as those that implement error or sort.Interface. Package main and tests are exempt.
func Docs(t *Tree) (violations []Violation) {
	documented := map[string]bool{} // directories with a package comment
	first := map[string]*File{}     // the file to report
	for _, f := range t.Files {
		if first[f.Dir] == nil {
			first[f.Dir] = f
		}
		if f.AST.Doc != nil {
			documented[f.Dir] = true
		}
		if f.Test || f.AST.Name.Name == "main" {
			continue
		}
		for _, d := range f.AST.Decls {
			switch d := d.(type) {
			case *ast.FuncDecl:
				violations = append(violations, t.checkFunctionDoc(d)...)
			case *ast.GenDecl:
				violations = append(violations, t.checkDeclarationDocs(d)...)
			}
		}
	}
	for dir, f := range first {
		if !documented[dir] {
			violations = append(violations, t.violation(f.AST.Pos(), "package %s has no package comment", f.AST.Name.Name))
		}
	}
	return violations
}

func (t *Tree) checkFunctionDoc(d *ast.FuncDecl) []Violation {
	if d.Doc != nil || !d.Name.IsExported() {
		return nil
	}
	if d.Recv != nil && (!receiverExported(d.Recv) || t.lineCount(d) == 1) {
		return nil
	}
	return []Violation{t.violation(d.Pos(), "exported %s has no comment", d.Name.Name)}
}

func receiverExported(recv *ast.FieldList) bool {
	typ := recv.List[0].Type
	for {
		switch x := typ.(type) {
		case *ast.StarExpr:
			typ = x.X
		case *ast.IndexExpr:
			typ = x.X
		case *ast.IndexListExpr:
			typ = x.X
		case *ast.Ident:
			return x.IsExported()
		default:
			return false
		}
	}
}

func (t *Tree) checkDeclarationDocs(d *ast.GenDecl) (violations []Violation) {
	if d.Doc != nil || d.Tok == token.IMPORT {
		return nil
	}
	typed := false // the constant has a declared type, whose comment documents it
	for _, s := range d.Specs {
		switch s := s.(type) {
		case *ast.TypeSpec:
			if s.Name.IsExported() && s.Doc == nil && s.Comment == nil {
				violations = append(violations, t.violation(s.Pos(), "exported %s has no comment", s.Name.Name))
			}
		case *ast.ValueSpec:
			if d.Tok == token.CONST && (s.Type != nil || len(s.Values) > 0) {
				typed = s.Type != nil
			}
			if s.Doc != nil || s.Comment != nil || typed {
				continue
			}
			for _, name := range s.Names {
				if name.IsExported() {
					violations = append(violations, t.violation(name.Pos(), "exported %s has no comment", name.Name))
				}
			}
		}
	}
	return violations
}
