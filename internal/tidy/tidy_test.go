package tidy

import (
	"go/ast"
	"go/importer"
	"go/parser"
	"go/token"
	"go/types"
	"io"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
)

const moduleRoot = "../.."

// rules are the checks that need only the syntax tree. Purity also needs types.
var rules = []struct {
	name  string
	check func(*Tree) []Violation
}{
	{"formatting", Formatting},
	{"imports", Imports},
	{"docs", Docs},
	{"names", Names},
	{"statements", Statements},
	{"state", State},
	{"certificates", Certificates},
	{"irreversibles", Irreversibles},
	{"permissions", Permissions},
	{"stored properties", StoredProperties},
	{"long tests", LongTests},
	{"clocks", Clocks},
	{"levels", Levels},
}

func TestTreeIsTidy(t *testing.T) {
	tree, err := Load(moduleRoot)
	if err != nil {
		t.Fatal(err)
	}
	if len(tree.Files) < 10 {
		t.Fatalf("only %d files found", len(tree.Files))
	}
	for _, r := range rules {
		t.Run(r.name, func(t *testing.T) { report(t, r.check(tree)) })
	}
}

func TestPurePackages(t *testing.T) {
	fset, files, err := LoadPure(moduleRoot)
	if err != nil {
		t.Fatal(err)
	}
	if len(files) == 0 {
		t.Fatal("no pure package found")
	}
	for _, f := range files {
		report(t, Purity(fset, f))
	}
}

func report(t *testing.T, violations []Violation) {
	t.Helper()
	slices.SortFunc(violations, func(a, b Violation) int { return strings.Compare(a.At, b.At) })
	for _, f := range violations {
		t.Error(f)
	}
}

// parseFiles builds a Tree from alternating paths and file contents.
func parseFiles(t *testing.T, files ...string) *Tree {
	t.Helper()
	tree := &Tree{Fset: token.NewFileSet()}
	for i := 0; i < len(files); i += 2 {
		if err := tree.add(files[i], []byte(files[i+1])); err != nil {
			t.Fatal(err)
		}
	}
	return tree
}

// wantViolations checks that got has exactly one violation for each wanted substring.
func wantViolations(t *testing.T, got []Violation, want ...string) {
	t.Helper()
	for _, w := range want {
		if !slices.ContainsFunc(got, func(f Violation) bool { return strings.Contains(f.String(), w) }) {
			t.Errorf("no violation with %q; got %v", w, got)
		}
	}
	if len(got) != len(want) {
		t.Errorf("%d violations, want %d: %v", len(got), len(want), got)
	}
}

func TestFormatting(t *testing.T) {
	wantViolations(t, Formatting(parseFiles(t, "mq/a.go", "package mq\nvar  x = 1\n")), "mq/a.go:1: is not formatted with gofmt")
	wantViolations(t, Formatting(parseFiles(t, "mq/a.go", "package mq\n\nvar x = 1\n")))
}

func TestImports(t *testing.T) {
	for _, tt := range []struct{ path, imports, want string }{
		{"mq/a.go", "warren/fsm/meta", "fsm is above mq"},
		{"fsm/queue/a.go", "warren/storage/segment", "storage is above fsm"},
		{"node/a.go", "warren/cmd/warren", "cmd is above node"},
		{"node/a.go", "warren/test/harness", "test is above node"},
		{"broker/topology/exchange/a.go", "warren/broker", "broker is above broker/topology"},
		{"broker/shard/a.go", "warren/broker/session", "broker/session is above broker/shard"},
		{"broker/session/a.go", "warren/broker/shard", "they exchange frames"},
		{"amqp/a.go", "warren/broker", "through the interfaces"},
		{"management/a.go", "warren/broker/shard", "only node connects"},
		{"broker/a.go", "warren/cluster", "does not know Raft"},
		{"cluster/a.go", "warren/mq", "does not know queues"},
		{"test/sim/queue/model/a.go", "warren/fsm/queue", "the engine's mistakes"},
		{"cluster/raftgroup/a.go", "warren/cluster/port", "through its transport"},
		{"broker/topology/a.go", "warren/broker/metadata", "pass it the metadata"},
		{"test/faults/chaos/a.go", "warren/node", "from outside"},
		{"broker/outbox/a.go", "warren/broker/route", "already routed"},
		{"broker/attic/a.go", "warren/mq", "no subsystem"},
		{"attic/a.go", "warren/mq", "no subsystem"},
		{"broker/a.go", "net", "without sockets"},
		{"broker/a.go", "net/http", "without sockets"},
		{"cluster/a.go", "github.com/hashicorp/raft", "confined to"},
		{"broker/a.go", "github.com/hashicorp/raft", "confined to"},
		{"storage/segment/a.go", "github.com/hashicorp/raft", "confined to"},
		{"node/a.go", "github.com/hashicorp/memberlist", "confined to"},
		{"node/a.go", "github.com/prometheus/client_golang/prometheus", "confined to"},
		{"amqp/a.go", "github.com/rabbitmq/amqp091-go", "confined to"},
		{"mq/a.go", "pgregory.net/rapid", "needs a record"},
		{"mq/a_test.go", "github.com/some/module", "needs a record"},

		{"mq/a.go", "fmt", ""},
		{"broker/a.go", "warren/fsm/queue", ""},
		{"broker/topology/exchange/a.go", "warren/mq", ""},
		{"cluster/a.go", "warren/cluster/placement", ""},
		{"cluster/a.go", "net", ""},
		{"cluster/a_test.go", "github.com/hashicorp/raft", ""},
		{"storage/raftlog/a.go", "github.com/hashicorp/raft-boltdb/v2", ""},
		{"amqp/a_test.go", "github.com/rabbitmq/amqp091-go", ""},
		{"fsm/queue/a_test.go", "pgregory.net/rapid", ""},
		{"mq/a_test.go", "warren/mq", ""},
	} {
		got := Imports(parseFiles(t, tt.path, "package p\n\nimport _ \""+tt.imports+"\"\n"))
		if tt.want == "" {
			wantViolations(t, got)
			continue
		}
		wantViolations(t, got, tt.want)
	}
}

// openExportData opens a package's export data through the go command. A test built with -trimpath cannot
// locate the standard library itself.
func openExportData(path string) (io.ReadCloser, error) {
	file, err := exec.Command("go", "list", "-export", "-f", "{{.Export}}", path).Output()
	if err != nil {
		return nil, err
	}
	return os.Open(strings.TrimSpace(string(file)))
}

// typeCheck type-checks a file for Purity.
func typeCheck(t *testing.T, text string) (*token.FileSet, TypedFile) {
	t.Helper()
	fset := token.NewFileSet()
	f, err := parser.ParseFile(fset, "a.go", text, 0)
	if err != nil {
		t.Fatal(err)
	}
	info := &types.Info{Types: map[ast.Expr]types.TypeAndValue{}, Uses: map[*ast.Ident]types.Object{}}
	cfg := types.Config{Importer: importer.ForCompiler(fset, "gc", openExportData)}
	if _, err := cfg.Check("p", fset, []*ast.File{f}, info); err != nil {
		t.Fatal(err)
	}
	return fset, TypedFile{f, info}
}

func TestPurity(t *testing.T) {
	for _, tt := range []struct{ text, want string }{
		{`import "time"; var _ = time.Second`, "may not import time"},
		{`import "math/rand/v2"; var _ = rand.Int`, "may not import math/rand/v2"},
		{`import "log/slog"; var _ = slog.Info`, "may not import log/slog"},
		{`import "sync/atomic"; var _ atomic.Int64`, "may not import sync/atomic"},
		{`func f() { go f() }`, "may not start a goroutine"},
		{`type t struct{ c chan int }`, "may not use channels"},
		{`func f() { select {} }`, "may not use channels"},
		{`type m map[string]int; func f(x m) { for range x {} }`, "may not range over a map"},
		{`func f[M ~map[int]int](x M) { for k := range x { _ = k } }`, "may not range over a map"},
		{`import "maps"; func f(x map[int]int) { for k := range maps.Keys(x) { _ = k } }`, "maps.Keys only inside slices.Sorted"},
		{`import ("maps"; "slices"); func f(x map[int]int) []int { return slices.Collect(maps.Values(x)) }`, "maps.Values only inside"},
		{`import ("maps"; "slices"); func f(x map[int]int) []int { return slices.Sorted(maps.Keys(x)) }`, ""},
		{`func f(x []int) { for range x {} }`, ""},
	} {
		fset, f := typeCheck(t, "package p\n"+tt.text+"\n")
		if got := Purity(fset, f); tt.want == "" {
			wantViolations(t, got)
		} else {
			wantViolations(t, got, tt.want)
		}
	}
	fset, f := typeCheck(t, "package p\nfunc f(c chan int) { c <- 1; <-c; for range c {} }\n")
	if got := Purity(fset, f); len(got) != 4 {
		t.Errorf("a channel's type, send, receive and range gave %v, want 4 violations", got)
	}
}

func TestDocs(t *testing.T) {
	wantViolations(t, Docs(parseFiles(t, "mq/a.go", "package mq\n")), "package mq has no package comment")
	wantViolations(t, Docs(parseFiles(t, "mq/a.go", `// Package mq is.
package mq

func F() {}
type T struct{}
func (T) Long() {
}
func (T) Short() {}
func (t) Hidden() {
}
var V = 1
const C = 1
type t struct{}
const (
	Typed T = iota
	Next
)
`)), "F has no", "T has no", "Long has no", "V has no", "C has no")
	wantViolations(t, Docs(parseFiles(t, "mq/doc.go", "// Package mq is.\npackage mq\n", "mq/a.go", `package mq

// F does.
func F() {}

// These are.
const (
	A = 1
	B = 2
)

const D = 1 // one
`, "mq/a_test.go", "package mq\n\nfunc Exported() {\n}\n")))
}

func TestNames(t *testing.T) {
	wantViolations(t, Names(parseFiles(t,
		"mq/util.go", "package mq\n", "mq/types_test.go", "package mq\n", "mq/helpers/a.go", "package helpers\n", "mq/utility.go", "package mq\n",
	)), "file name util", "file name types", "package name helpers")
}

func TestStatements(t *testing.T) {
	wantViolations(t, Statements(parseFiles(t, "mq/a.go", "package mq\n\nfunc init() {\nl:\n\tgoto l\n}\n\ntype t struct{}\n\nfunc (t) init() {}\n")),
		"a.go:3: has an init", "a.go:5: has a goto")
	wantViolations(t, Statements(parseFiles(t, "mq/a_test.go", "package mq\n\nimport clock \"time\"\n\nfunc f() { clock.Sleep(1) }\n")), "a test sleeps")
	wantViolations(t, Statements(parseFiles(t, "mq/a_test.go", "package mq\n\nimport (\"testing/synctest\"; \"time\")\n\nfunc f() { time.Sleep(1); synctest.Wait() }\n")))
	wantViolations(t, Statements(parseFiles(t, "mq/a_test.go", "package mq\n\nimport \"testing/synctest\"\n\nvar f = synctest.Test\n")), "use simtime.Test")
	wantViolations(t, Statements(parseFiles(t, "mq/a.go", "package mq\n\nimport \"time\"\n\nfunc f() { time.Sleep(1) }\n")))
}

func TestState(t *testing.T) {
	for _, tt := range []struct{ text, want string }{
		{"var x int", "x has no initializer"},
		{"var x = sync.Pool{}", "x is mutable"},
		{"var x = 1\nfunc f() { x = 2 }", "assigns to package variable x"},
		{"var x = 1\nfunc f() { x++ }", "increments or decrements package variable x"},
		{"var x = []int{1}\nfunc f() { x[0] = 2 }", "assigns to package variable x"},
		{"var x = struct{ a []int }{}\nfunc f() { (x.a)[0] += 2 }", "assigns to package variable x"},
		{"var x = map[int]int{}\nfunc f() { delete(x, 1) }", "deletes from package variable x"},
		{"var x = 1\nfunc f() *int { return &x }", "takes the address of package variable x"},
		{"var x = 1\nfunc f() { for x = range 3 {} }", "assigns to package variable x"},

		{"var _ I = (*T)(nil)\nvar x = errors.New(\"x\")\nfunc f() { y := x; y = nil; _ = y }", ""},
		{"var x = 1\nfunc f(x int) { x = 2 }", ""},
		{"var x = map[int]int{1: 1}\nfunc f() int { return x[1] }", ""},
		{"//go:embed a.txt\nvar x string", ""},
		{"var x = func() { var m sync.Mutex; m.Lock() }", ""},
	} {
		got := State(parseFiles(t, "mq/a.go", "package mq\n\n"+tt.text+"\n"))
		if tt.want == "" {
			wantViolations(t, got)
			continue
		}
		wantViolations(t, got, tt.want)
	}
	wantViolations(t, State(parseFiles(t, "mq/a.go", "package mq\n\nvar x = 1\n", "mq/b.go", "package mq\n\nfunc f() { x = 2 }\n")), "b.go:3: assigns to")
}
