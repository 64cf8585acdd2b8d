package main

import (
	"io/fs"
	"os"
	"slices"
	"strings"
	"testing"
	"testing/fstest"
)

// TestFaultsApply fails if the code that a fault edits has changed. Port the fault to the new code, with
// the same effect, and check it with: make mutants FAULTS=NAME.
func TestFaultsApply(t *testing.T) {
	module := os.DirFS("../../..")
	faults, _, err := plantFaults(module)
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range faults {
		path := dataDir + "/" + name + faultSuffix
		data, err := fs.ReadFile(module, path)
		if marker := `mutant.Fires("` + name + `")`; err != nil || !strings.Contains(string(data), marker) {
			t.Errorf("update %s: it cannot be killed without a call of %s", path, marker)
		}
	}
}

func formatEdit(file, oldText, newText string) string {
	return "\n--- file " + file + "\n--- old\n" + oldText + "\n--- new\n" + newText + "\n"
}

func TestParseEdits(t *testing.T) {
	got, err := parseEdits("A fault.\n" + formatEdit("a.go", "\tx\n\n\ty", "z") + formatEdit("b.go", "x", ""))
	if want := []edit{{"a.go", "\tx\n\n\ty", "z"}, {"b.go", "x", ""}}; err != nil || !slices.Equal(got, want) {
		t.Errorf("got %q, %v, want %q", got, err, want)
	}
}

func TestParseEditsRejectsMalformedFiles(t *testing.T) {
	for _, tt := range []struct{ data, want string }{
		{formatEdit("a.go", "x", "y"), "no description"},
		{"A fault.\n", "no edits"},
		{"A fault.\n--- file a.go\n--- new\ny\n", "edit 1"},
		{"A fault.\n--- file a.go\n--- old\nx\n", "edit 1"},
		{"A fault.\n" + formatEdit("a.go", "x", "y") + formatEdit("a.go", "", "y"), "edit 2"},
		{"A fault.\n" + formatEdit("a.go", "x", "y") + "--- old\nv\n--- new\nw\n", "edit 1"},
	} {
		if _, err := parseEdits(tt.data); err == nil || !strings.Contains(err.Error(), tt.want) {
			t.Errorf("%q: got error %v, want %q", tt.data, err, tt.want)
		}
	}
}

// moduleWith returns a module with the file a.go and two faults.
func moduleWith(firstEdits, secondEdits string) fs.FS {
	module := fstest.MapFS{}
	for path, text := range map[string]string{
		"a.go":                    "package a\nvar x, y = on, off\n",
		switchText:                "package mutant\n",
		dataDir + "/first.fault":  "A fault.\n" + firstEdits,
		dataDir + "/second.fault": "A fault.\n" + secondEdits,
	} {
		module[path] = &fstest.MapFile{Data: []byte(text)}
	}
	return module
}

func TestEditsOfOnePlaceCompose(t *testing.T) {
	shared := formatEdit("a.go", "off", "!off")
	_, sources, err := plantFaults(moduleWith(shared+formatEdit("a.go", "= on", "= on && mutant.A"), shared+formatEdit("a.go", "= on", "= on && mutant.B")))
	want := "package a; import \"warren/internal/mutant\"\nvar x, y = on && mutant.B && mutant.A, !off\n"
	if got := sources["a.go"]; err != nil || got != want {
		t.Errorf("got %q, %v, want %q", got, err, want)
	}
}

func TestStaleEditNamesItsDataFile(t *testing.T) {
	for _, tt := range []struct{ edits, want string }{
		{formatEdit("b.go", "x", "z"), "open b.go"},
		{formatEdit("a.go", "z", "x"), "a.go has 0 occurrences"},
		{formatEdit("a.go", ",", ";"), "a.go has 2 occurrences"},
		{formatEdit("a.go", "x", "("), "syntax error"},
	} {
		_, _, err := plantFaults(moduleWith(formatEdit("a.go", "off", "!off"), tt.edits))
		if want := "update " + dataDir + "/second.fault: " + tt.want; err == nil || !strings.HasPrefix(err.Error(), want) {
			t.Errorf("got error %v, want %q", err, want)
		}
	}
}
