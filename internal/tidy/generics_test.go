package tidy

import (
	"bytes"
	"os"
	"slices"
	"testing"

	"golang.org/x/tools/go/packages"
)

// genericContainers lists the generic types with the most code. Go compiles all methods of a generic type again
// in each package that can reach it, even through a private field or an inlined function.
var genericContainers = []struct {
	name     string
	symbol   string   // part of a symbol that a package has only if it compiles the type's methods
	packages []string // the packages that may compile them
}{
	{
		name:     "cow.Set",
		symbol:   "warren/internal/cow.splitNode[",
		packages: slices.Concat(stateOwners, matcherOwners, []string{"fsm/queue", "mq/mqtt", "broker/shard/handover"}),
	},
	{name: "meta.table", symbol: "warren/fsm/meta.(*table[", packages: stateOwners},
	{name: "exchange.Matcher", symbol: "warren/broker/topology/exchange.(*topicMatcher[", packages: matcherOwners},
}

var (
	stateOwners   = []string{"fsm/meta", "broker/metadata", "node/preload", "node/recovery"}
	matcherOwners = []string{"broker/topology/exchange", "broker/route"}
)

func TestGenericCodeIsCompiledOnlyByItsOwners(t *testing.T) {
	cfg := &packages.Config{Mode: packages.NeedName | packages.NeedImports | packages.NeedDeps | packages.NeedExportFile, Dir: moduleRoot}
	program, err := packages.Load(cfg, "./cmd/warren")
	if err != nil {
		t.Fatal(err)
	}
	found := map[string]bool{}
	for p := range packages.Postorder(program) {
		if !within(p.PkgPath, module) {
			continue
		}
		archive, err := os.ReadFile(p.ExportFile) // the export data and the machine code
		if err != nil {
			t.Fatalf("%s: %v %v", p.PkgPath, err, p.Errors)
		}
		dir := p.PkgPath[len(module)+1:]
		for _, c := range genericContainers {
			if !bytes.Contains(archive, []byte(c.symbol)) {
				continue
			}
			found[c.name] = true
			if !slices.Contains(c.packages, dir) {
				t.Errorf("%s compiles the methods of %s again: hide the type behind a function, an interface or a cow.SetField", dir, c.name)
			}
		}
	}
	for _, c := range genericContainers {
		if !found[c.name] {
			t.Errorf("no package has the symbol %s: choose another one for %s", c.symbol, c.name)
		}
	}
}
