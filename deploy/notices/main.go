// Notices prints the licences of the third-party code in some Go binaries. It reads the list of modules from the
// binaries, so the result is right for each system. Run it in the module, and with the Go version, that built them:
//
//	go run ./deploy/notices bin/warren
package main

import (
	"debug/buildinfo"
	"fmt"
	"log"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
)

func main() {
	log.SetFlags(0)
	if len(os.Args) < 2 {
		log.Fatal("usage: notices BINARY...")
	}
	components, err := linkedComponents(os.Args[1:])
	if err != nil {
		log.Fatal(err)
	}
	text, err := formatNotices(components)
	if err != nil {
		log.Fatal(err)
	}
	if _, err := os.Stdout.WriteString(text); err != nil {
		log.Fatal(err)
	}
}

// linkedComponents returns Go's standard library, and the modules that are linked into any of the binaries.
func linkedComponents(binaries []string) ([]component, error) {
	modules := map[string]bool{}
	var goVersion string
	for _, binary := range binaries {
		info, err := buildinfo.ReadFile(binary)
		if err != nil {
			return nil, err
		}
		goVersion = info.GoVersion
		for _, m := range info.Deps {
			if m.Replace != nil {
				m = m.Replace
			}
			modules[m.Path+"@"+m.Version] = true
		}
	}
	root, err := runGo("env", "GOROOT")
	if err != nil {
		return nil, err
	}
	// Some distributions remove GOROOT/LICENSE. The Go project's modules in src/vendor have the same text.
	all := []component{{
		name:     "The Go runtime and standard library, " + goVersion,
		source:   "https://go.dev/dl/",
		files:    os.DirFS(filepath.Join(root, "src")),
		unlinked: []string{"cmd", "crypto/internal/boring"},
	}}
	for _, module := range slices.Sorted(maps.Keys(modules)) {
		dir, err := runGo("list", "-m", "-f", "{{.Dir}}", module)
		if err != nil {
			return nil, err
		}
		all = append(all, component{name: module, source: "https://pkg.go.dev/" + module, files: os.DirFS(dir)})
	}
	return all, nil
}

func runGo(args ...string) (string, error) {
	cmd := exec.Command("go", args...)
	cmd.Stderr = os.Stderr
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("%s: %w", cmd, err)
	}
	return strings.TrimSpace(string(out)), nil
}
