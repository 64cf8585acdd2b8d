package overlay

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestUnfitToolchainIsExplained(t *testing.T) {
	changed := t.TempDir()
	dir := filepath.Join(changed, "src", "runtime")
	err := errors.Join(os.MkdirAll(dir, 0o755), os.WriteFile(filepath.Join(dir, "runtime2.go"), []byte("package runtime"), 0o644))
	if err != nil {
		t.Fatal(err)
	}
	for reason, installed := range map[string]toolchain{
		"it needs " + goVersion:     {GOVERSION: "go1.99.1"},
		"runtime2.go has 0 matches": {GOVERSION: goVersion + ".1 X:experiment", GOROOT: changed},
	} {
		_, err := installed.prepareRuntime(t.Context())
		if !errors.Is(err, errUnfit) || !strings.Contains(err.Error(), reason) {
			t.Errorf("got %v, want an unfit toolchain with the reason %q", err, reason)
		}
	}
}

func TestAmbiguousEditIsRefused(t *testing.T) {
	edited, err := after("a.go", "f()", "g()").apply("f()\nf()\n")
	if err == nil {
		t.Errorf("got %q, want an error", edited)
	}
}
