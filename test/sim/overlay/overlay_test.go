package overlay

import (
	"errors"
	"go/version"
	"os"
	"path/filepath"
	"runtime"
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
		"it needs " + goVersion:     {GOVERSION: "go1.99.1", GOOS: "linux"},
		"runtime2.go has 0 matches": {GOVERSION: goVersion + ".1 X:experiment", GOOS: "linux", GOROOT: changed},
	} {
		_, err := installed.editRuntime()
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

// Without this test, a wrong edit would only make the tests of determinism skip.
func TestEditsFitTheirRelease(t *testing.T) {
	if version.Lang(runtime.Version()) != goVersion || runtime.GOOS == "windows" {
		t.Skipf("the edits need %s on Linux or macOS", goVersion)
	}
	installed, err := linkToolchain(t.Context(), t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	for _, system := range []string{"linux/amd64", "linux/arm64", "darwin/arm64"} {
		installed.GOOS, installed.GOARCH, _ = strings.Cut(system, "/")
		if _, err := installed.editRuntime(); err != nil {
			t.Errorf("%s: %v", system, err)
		}
	}
}
