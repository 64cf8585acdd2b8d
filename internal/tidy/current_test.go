package tidy

import (
	"go/ast"
	"testing"
)

const importsMeta = "package p\nimport \"warren/fsm/meta\"\n"

func TestCertificates(t *testing.T) {
	for _, tt := range []struct {
		path, text string
		want       []string
	}{
		{"node/a.go", importsMeta + "func f() { g(meta.Certify(v)) }", []string{"uses meta.Certify"}},
		{"node/a.go", importsMeta + "var trust = meta.Certify", []string{"uses meta.Certify"}},
		{"node/a.go", "package p\nimport m \"warren/fsm/meta\"\nfunc f() { m.Certify(v) }", []string{"uses meta.Certify"}},
		{"node/a.go", "package p\nimport . \"warren/fsm/meta\"\nfunc f() { Certify(v) }", []string{"uses meta.Certify"}},
		{"broker/shard/a.go", importsMeta + "func f() { g(meta.Current{}) }", []string{"builds a meta.Current"}},
		{"broker/shard/a.go", importsMeta + "func f() meta.Current { return meta.Current{} }", []string{"builds a meta.Current"}},
		{"fsm/meta/view.go", "package meta\nfunc f() (Current, error) { return Current{v}, nil }", []string{"builds a meta.Current"}},
		{"node/a.go", importsMeta + "func f() (meta.Current, error) { return meta.Current{}, err }", nil},
		{"node/a.go", importsMeta + "func f() { authority.Certify(key) }", nil},
		{"node/a_test.go", importsMeta + "func f() { meta.Certify(v) }", nil},
		{"broker/metadata/a.go", importsMeta + "func f() { meta.Certify(v) }", nil},
	} {
		wantViolations(t, Certificates(parseFiles(t, tt.path, tt.text)), tt.want...)
	}
}

func TestIrreversibles(t *testing.T) {
	for text, want := range map[string][]string{
		"func f() { g.RemoveServer(k.View().X) }":                            {"RemoveServer is irreversible, and f has no meta.Current"},
		"func f() { finish(n.groups.Propose) }":                              {"Propose is irreversible, and f has no meta.Current"},
		"func f(c meta.Current) { g.LeaveGroup(k.View().X) }":                {"has no meta.Current"},
		"func f() { g.LeaveGroup(1); k.Current(ctx) }":                       {"has no meta.Current"},
		"func f(c meta.Current, v *meta.View) { g.AddVoter(c.View(), v) }":   {"takes a View"},
		"func f() { v := k.View(); k.Current(ctx); g.DemoteVoter(v.X) }":     {"reads a View before"},
		"func f(c meta.Current) { g.RemoveServer(c.View().X) }":              nil,
		"func f() { c, err := k.Current(ctx); g.RemoveServer(c.View().X) }":  nil,
		"func f() { g.TransferTo(k.View().X) }":                              nil,
		"func DropForgotten() { k.cluster.Forget(k.View().Forgotten()[0]) }": nil,
	} {
		wantViolations(t, Irreversibles(parseFiles(t, "node/groups/a.go", importsMeta+text)), want...)
	}
}

// A renamed primitive or a stale exception would silently disable the rule.
func TestIrreversibleTablesNameExistingFunctions(t *testing.T) {
	tree, err := Load(moduleRoot)
	if err != nil {
		t.Fatal(err)
	}
	exists := map[string]bool{}
	for _, f := range tree.Files {
		for _, d := range f.AST.Decls {
			if fn, ok := d.(*ast.FuncDecl); ok && !f.Test {
				exists[fn.Name.Name], exists[f.Dir+"."+fn.Name.Name] = true, true
			}
		}
	}
	for name := range exemptFunctions {
		if !exists[name] {
			t.Errorf("the exception %s does not exist", name)
		}
	}
	for _, p := range primitives {
		for _, name := range p.names {
			if !exists[name] {
				t.Errorf("the primitive %s does not exist", name)
			}
		}
	}
}
