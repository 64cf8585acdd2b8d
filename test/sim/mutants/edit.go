package main

import (
	"errors"
	"fmt"
	"go/parser"
	"go/token"
	"io/fs"
	"path"
	"strings"
)

// Paths from the root of the module.
const (
	dataDir        = "test/sim/mutants/testdata"
	faultSuffix    = ".fault"
	scheduleSuffix = ".schedule"
	switchText     = dataDir + "/mutant.go.txt"
	switchDir      = "internal/mutant" // exists only in the overlay
)

// edit replaces the only occurrence of a text in a file.
type edit struct{ file, oldText, newText string }

// parseEdits parses a data file. Newlines at the end of a text are not part of it.
func parseEdits(data string) ([]edit, error) {
	sections := strings.Split("\n"+data, "\n--- file ")
	if strings.TrimSpace(sections[0]) == "" {
		return nil, errors.New("no description before the first edit")
	}
	if len(sections) == 1 {
		return nil, errors.New("no edits")
	}
	var edits []edit
	for i, section := range sections[1:] {
		file, texts, hasOld := strings.Cut(section, "\n--- old\n")
		oldText, newText, hasNew := strings.Cut(texts, "\n--- new\n")
		e := edit{file, strings.TrimRight(oldText, "\n"), strings.TrimRight(newText, "\n")}
		if !hasOld || !hasNew || e.oldText == "" || strings.Count(section, "\n--- ") != 2 {
			return nil, fmt.Errorf(`edit %d: want "--- file PATH", "--- old", a text, "--- new" and a text`, i+1)
		}
		edits = append(edits, e)
	}
	return edits, nil
}

// plantFaults applies the edits of all faults to copies of the module's files. It returns the names of the
// faults, and the contents of the changed and added files by path.
func plantFaults(module fs.FS) (faults []string, sources map[string]string, err error) {
	paths, _ := fs.Glob(module, dataDir+"/*"+faultSuffix) // the pattern is valid
	if len(paths) == 0 {
		return nil, nil, fmt.Errorf("no faults in %s; run the command in the root of the module", dataDir)
	}
	ed := editor{module, map[string]string{}, map[edit]bool{}}
	var errs []error
	for _, p := range paths {
		faults = append(faults, strings.TrimSuffix(path.Base(p), faultSuffix))
		errs = append(errs, ed.applyDataFile(p))
	}
	switchSource, err := fs.ReadFile(module, switchText)
	ed.sources[switchDir+"/mutant.go"] = string(switchSource)
	return faults, ed.sources, errors.Join(append(errs, err)...)
}

// editor accumulates edits in memory.
type editor struct {
	module  fs.FS
	sources map[string]string
	applied map[edit]bool
}

func (ed editor) applyDataFile(name string) error {
	data, err := fs.ReadFile(ed.module, name)
	if err != nil {
		return err
	}
	edits, err := parseEdits(string(data))
	for i := 0; err == nil && i < len(edits); i++ {
		err = ed.apply(edits[i])
	}
	if err != nil {
		return fmt.Errorf("update %s: %w", name, err)
	}
	return nil
}

// apply makes an edit, checks the syntax of the result, and imports the switch package where it is used.
func (ed editor) apply(e edit) error {
	if ed.applied[e] {
		return nil
	}
	source, edited := ed.sources[e.file]
	if !edited {
		original, err := fs.ReadFile(ed.module, e.file)
		if err != nil {
			return err
		}
		source = string(original)
	}
	if n := strings.Count(source, e.oldText); n != 1 {
		return fmt.Errorf("%s has %d occurrences of %q, want 1", e.file, n, e.oldText)
	}
	source = strings.Replace(source, e.oldText, e.newText, 1)
	fset := token.NewFileSet()
	f, err := parser.ParseFile(fset, e.file, source, parser.SkipObjectResolution)
	if err != nil {
		return fmt.Errorf("syntax error after replacing %q: %w", e.oldText, err)
	}
	const switchImport = `; import "warren/` + switchDir + `"`
	if strings.Contains(e.newText, "mutant.") && !strings.Contains(source, switchImport) {
		at := fset.Position(f.Name.End()).Offset
		source = source[:at] + switchImport + source[at:]
	}
	ed.sources[e.file], ed.applied[e] = source, true
	return nil
}
