// Command report turns the output of `go test -json` into the report that test.sh prints.
//
// It prints the output of failed tests, a line for each package, a line
// "SKIPPED name - reason" for each skipped test, and the totals. With -v it prints
// the output of all tests as it arrives. The caller checks the exit status of go test.
//
// A test whose reason for skipping begins with "slow: " is not reported. Package longtest skips it, and
// a longer tier runs it.
//
// With -passed, it appends to a file what `./test.sh failed` need not repeat: a line "PACKAGE" for each package
// that passed, and a line "PACKAGE TEST" for each test that passed in a package with failed tests.
package main

import (
	"flag"
	"fmt"
	"os"
)

func main() {
	verbose := flag.Bool("v", false, "print the output of all tests")
	passedPath := flag.String("passed", os.DevNull, "append the packages and tests that passed to this `file`")
	flag.Parse()

	if err := run(*passedPath, *verbose); err != nil {
		fmt.Fprintln(os.Stderr, "report:", err)
		os.Exit(1)
	}
}

func run(passedPath string, verbose bool) error {
	passed, err := os.OpenFile(passedPath, os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o644)
	if err != nil {
		return err
	}
	defer passed.Close()

	if err := summarize(os.Stdin, os.Stdout, newRecord(passed), verbose); err != nil {
		return fmt.Errorf("read the output of go test: %w", err)
	}
	return nil
}
