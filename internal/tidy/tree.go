package tidy

import (
	"bytes"
	"fmt"
	"go/ast"
	"go/format"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"strings"
)

// module is the import path of the tree.
const module = "warren"

// Tree is the Go source of a module.
type Tree struct {
	Fset  *token.FileSet
	Files []*File
}

// File is one Go file.
type File struct {
	Path string // from the module's root, with slashes
	Dir  string // the file's directory; "" for the root
	Test bool   // _test.go
	AST  *ast.File
	Text []byte
}

// isTestCode reports whether f is a test, or belongs to one of fixtureDirs.
func (f *File) isTestCode() bool { return f.Test || within(f.Dir, fixtureDirs...) }

// Violation is a breach of a rule.
type Violation struct {
	At   string // file:line
	Text string
}

// String formats the violation on one line.
func (f Violation) String() string { return f.At + ": " + f.Text }

// Load parses all Go files under root, except in testdata, vendor, node_modules and directories whose names
// begin with . or _.
func Load(root string) (*Tree, error) {
	t := &Tree{Fset: token.NewFileSet()}
	err := filepath.WalkDir(root, func(p string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		name := d.Name()
		if d.IsDir() {
			if p != root && (name == "testdata" || name == "vendor" || name == "node_modules" || name[0] == '.' || name[0] == '_') {
				return filepath.SkipDir
			}
			return nil
		}
		if !strings.HasSuffix(name, ".go") {
			return nil
		}
		text, err := os.ReadFile(p)
		if err != nil {
			return err
		}
		rel, err := filepath.Rel(root, p)
		if err != nil {
			return err
		}
		return t.add(filepath.ToSlash(rel), text)
	})
	if err != nil {
		return nil, fmt.Errorf("read the tree at %s: %w", root, err)
	}
	return t, nil
}

func (t *Tree) add(rel string, text []byte) error {
	tree, err := parser.ParseFile(t.Fset, rel, text, parser.ParseComments)
	if err != nil {
		return err
	}
	dir := path.Dir(rel)
	if dir == "." {
		dir = ""
	}
	t.Files = append(t.Files, &File{Path: rel, Dir: dir, Test: strings.HasSuffix(rel, "_test.go"), AST: tree, Text: text})
	return nil
}

// violation returns a Violation at a source position.
func (t *Tree) violation(pos token.Pos, text string, args ...any) Violation {
	p := t.Fset.Position(pos)
	return Violation{fmt.Sprintf("%s:%d", p.Filename, p.Line), fmt.Sprintf(text, args...)}
}

func (t *Tree) line(pos token.Pos) int { return t.Fset.Position(pos).Line }

// lineCount returns the number of lines that n spans.
func (t *Tree) lineCount(n ast.Node) int { return t.line(n.End()) - t.line(n.Pos()) + 1 }

// within reports whether dir is one of roots or below one.
func within(dir string, roots ...string) bool {
	for _, r := range roots {
		if dir == r || strings.HasPrefix(dir, r+"/") {
			return true
		}
	}
	return false
}

// Formatting reports files that gofmt would change.
func Formatting(t *Tree) (violations []Violation) {
	for _, f := range t.Files {
		if want, err := format.Source(f.Text); err != nil || !bytes.Equal(want, f.Text) {
			violations = append(violations, Violation{f.Path + ":1", "is not formatted with gofmt"})
		}
	}
	return violations
}
