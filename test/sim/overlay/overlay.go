// Package overlay builds the model checker with changed copies of source files, which go build's -overlay flag puts
// in place of the originals. The changes to Go's runtime make a simulation deterministic, and ADR 88 explains them.
// They are applied to the installed toolchain's source, and never reach the product.
package overlay

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
)

// errUnfit means that the changes to the runtime were not written for the installed toolchain.
var errUnfit = errors.New("the deterministic runtime does not fit this toolchain")

// Build describes a test binary. It is built in the root of the module.
type Build struct {
	Package string
	Output  string
	// Sources replaces or adds files of the module, by their paths.
	Sources map[string]string
	// Flags are further flags of go test.
	Flags []string
}

// Run builds the binary with the deterministic runtime. If that does not fit, it prints why and uses Go's own.
func (b Build) Run(ctx context.Context) error {
	dir, err := os.MkdirTemp("", "warren-overlay-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	t, err := linkToolchain(ctx, dir)
	if err != nil {
		return err
	}
	sources, err := t.editRuntime()
	tags := "deterministic"
	if errors.Is(err, errUnfit) {
		fmt.Fprintf(os.Stderr, "%s %s/%s: %v\nThe model checker uses Go's own runtime, so a seed will not repeat exactly.\n",
			t.GOVERSION, t.GOOS, t.GOARCH, err)
		sources, tags = map[string]string{}, ""
	} else if err != nil {
		return err
	}
	maps.Copy(sources, b.Sources)
	return t.buildTest(ctx, sources, slices.Concat(b.Flags, []string{"-tags=" + tags, "-o", b.Output, b.Package})...)
}

// toolchain is the installed Go. Its exported fields are variables of go env.
type toolchain struct {
	GOROOT, GOVERSION, GOOS, GOARCH string

	dir string // for the changed files
}

// linkToolchain makes the toolchain available through a symbolic link in dir. The go command refuses to replace
// files in the module cache, which is where it keeps a toolchain that it has downloaded.
func linkToolchain(ctx context.Context, dir string) (toolchain, error) {
	t := toolchain{dir: dir}
	output, err := exec.CommandContext(ctx, "go", "env", "-json", "GOROOT", "GOVERSION", "GOOS", "GOARCH").Output()
	if err != nil {
		return t, fmt.Errorf("go env: %w", err)
	}
	if err := json.Unmarshal(output, &t); err != nil {
		return t, fmt.Errorf("go env: %w", err)
	}
	installed := t.GOROOT
	t.GOROOT = filepath.Join(dir, "go")
	return t, os.Symlink(installed, t.GOROOT)
}

// buildTest compiles a test binary, with sources in place of the files at their paths.
func (t toolchain) buildTest(ctx context.Context, sources map[string]string, args ...string) error {
	replace := map[string]string{}
	for path, source := range sources {
		replace[path] = filepath.Join(t.dir, fmt.Sprint(len(replace), ".go"))
		if err := os.WriteFile(replace[path], []byte(source), 0o644); err != nil {
			return err
		}
	}
	list := filepath.Join(t.dir, "overlay.json")
	text, _ := json.Marshal(map[string]any{"Replace": replace}) // cannot fail for strings
	if err := os.WriteFile(list, text, 0o644); err != nil {
		return err
	}
	// Without -trimpath, the name of the link would keep the build cache from being used.
	flags := []string{"test", "-c", "-vet=off", "-trimpath", "-overlay", list}
	cmd := exec.CommandContext(ctx, filepath.Join(t.GOROOT, "bin", "go"), slices.Concat(flags, args)...)
	cmd.Env = append(os.Environ(), "GOROOT="+t.GOROOT, "GOTOOLCHAIN=local", "CGO_ENABLED=0")
	output, err := cmd.CombinedOutput()
	if err != nil {
		return fmt.Errorf("go test: %w\n%s", err, strings.TrimSpace(string(output)))
	}
	return nil
}
