package goapi

import (
	"go/types"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"golang.org/x/tools/go/packages"

	"warren/internal/doctest"
	"warren/internal/longtest"
)

// releasedFile lists the released API, one name per line. UPDATE_API=1 adds the current names to it.
const releasedFile = "testdata/released.txt"

var stablePackages = []string{
	"warren/amqp/...", "warren/mq/...", "warren/node", "warren/node/settings", "warren/storage/...",
	"warren/management/api", "warren/management/client",
}

func TestReleasedNamesStillExist(t *testing.T) {
	loaded, err := packages.Load(&packages.Config{Mode: packages.NeedName | packages.NeedTypes, Dir: doctest.Root(t)}, stablePackages...)
	if err != nil || packages.PrintErrors(loaded) > 0 {
		t.Fatalf("load the stable packages: %v", err)
	}
	current := api{}
	for _, p := range loaded {
		current.addPackage(p.Types)
	}
	text, err := os.ReadFile(releasedFile)
	if err != nil {
		t.Fatal(err)
	}
	released := strings.Fields(string(text))
	for _, name := range released {
		if !current[name] {
			t.Errorf("%s was released and is gone; keep it, and mark it as deprecated", name)
		}
	}
	if os.Getenv("UPDATE_API") != "" && !t.Failed() {
		released = slices.Sorted(maps.Keys(current))
		if err := os.WriteFile(releasedFile, []byte(strings.Join(released, "\n")+"\n"), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	recorded := packagesOf(released)
	for path := range packagesOf(slices.Collect(maps.Keys(current))) {
		if !recorded[path] {
			t.Errorf("%s has no name of the stable package %s; record its names with UPDATE_API=1", releasedFile, path)
		}
	}
}

// packagesOf returns the set of packages that the names belong to.
func packagesOf(names []string) map[string]bool {
	paths := map[string]bool{}
	for _, name := range names {
		path, _, _ := strings.Cut(name, ".")
		paths[path] = true
	}
	return paths
}

// api is a set of names such as node.Run and node/settings.Config.DataDir.
type api map[string]bool

func (a api) addPackage(p *types.Package) {
	for _, name := range p.Scope().Names() {
		object := p.Scope().Lookup(name)
		if !object.Exported() {
			continue
		}
		path := strings.TrimPrefix(p.Path(), "warren/") + "." + name
		a[path] = true
		if _, isType := object.(*types.TypeName); isType {
			a.addMethods(path, object.Type())
			a.addFields(path, object.Type())
		}
	}
}

func (a api) addMethods(path string, typ types.Type) {
	if !types.IsInterface(typ) {
		typ = types.NewPointer(typ)
	}
	for method := range types.NewMethodSet(typ).Methods() {
		if method.Obj().Exported() {
			a[path+"."+method.Obj().Name()] = true
		}
	}
}

// addFields adds the exported fields of a struct. It includes the fields of nested structs from unstable
// packages, because a program can set those fields without importing the package.
func (a api) addFields(path string, typ types.Type) {
	fields, ok := typ.Underlying().(*types.Struct)
	if !ok {
		return
	}
	for field := range fields.Fields() {
		if !field.Exported() {
			continue
		}
		a[path+"."+field.Name()] = true
		if named, ok := field.Type().(*types.Named); !ok || isUnstable(named.Obj().Pkg()) {
			a.addFields(path+"."+field.Name(), field.Type())
		}
	}
}

func isUnstable(p *types.Package) bool {
	return p != nil && strings.HasPrefix(p.Path(), "warren/") && !slices.ContainsFunc(stablePackages, func(pattern string) bool {
		tree, recursive := strings.CutSuffix(pattern, "/...")
		return p.Path() == tree || recursive && strings.HasPrefix(p.Path(), tree+"/")
	})
}

// The program is a module of its own, so it cannot import internal packages.
func TestEmbeddingProgramRunsNode(t *testing.T) {
	longtest.Require(t, "links a whole node")
	root, dir := doctest.Root(t), t.TempDir()
	read := func(path string) string {
		b, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		return string(b)
	}
	module := regexp.MustCompile(`(?m)^module .*`).ReplaceAllString(read(filepath.Join(root, "go.mod")), "module embedder")
	for name, text := range map[string]string{
		"go.mod":  module + "\nrequire warren v0.0.0\nreplace warren => " + root + "\n",
		"go.sum":  read(filepath.Join(root, "go.sum")),
		"main.go": read("testdata/embedder/main.go"),
	} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	run := exec.CommandContext(t.Context(), "go", "run", ".", t.TempDir())
	run.Dir = dir
	if out, err := run.CombinedOutput(); err != nil || string(out) != "served\n" {
		t.Fatalf("go run: %v; output %q, want %q", err, out, "served\n")
	}
}
