// Typecheck checks that the module's packages are valid for other systems. It works on the source alone, which is
// much faster than compiling. Run it like this:
//
//	go run -C internal/tidy ./typecheck linux/arm windows/amd64
package main

import (
	"fmt"
	"os"
	"strings"

	"golang.org/x/tools/go/packages"
)

func main() {
	status := 0
	for _, system := range os.Args[1:] {
		if err := checkSystem(system); err != nil {
			fmt.Fprintf(os.Stderr, "typecheck: %s: %v\n", system, err)
			status = 1
		}
	}
	os.Exit(status)
}

// checkSystem prints the type errors for a system of the form GOOS/GOARCH.
func checkSystem(system string) error {
	goos, goarch, ok := strings.Cut(system, "/")
	if !ok {
		return fmt.Errorf("want GOOS/GOARCH, such as linux/arm")
	}
	cfg := &packages.Config{
		// With the syntax of all dependencies, Load needs no compiled export data.
		Mode: packages.LoadSyntax | packages.NeedDeps,
		Dir:  "../..", // the main module
		Env:  append(os.Environ(), "GOOS="+goos, "GOARCH="+goarch, "CGO_ENABLED=0"),
	}
	loaded, err := packages.Load(cfg, "./...")
	if err != nil {
		return err
	}
	if count := packages.PrintErrors(loaded); count > 0 {
		return fmt.Errorf("%d errors", count)
	}
	return nil
}
