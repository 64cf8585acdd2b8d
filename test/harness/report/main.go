// Command report turns the output of `go test -json` into the report that test.sh prints.
//
// It prints the output of failed tests, a line for each package, a line
// "SKIPPED name - reason" for each skipped test, and the totals. With -v it prints
// the output of all tests as it arrives. The caller checks the exit status of go test.
//
// A test whose reason for skipping begins with "slow: " is not reported. Package longtest skips it, and
// a longer tier runs it.
package main

import (
	"flag"
	"fmt"
	"os"
)

func main() {
	verbose := flag.Bool("v", false, "print the output of all tests")
	flag.Parse()
	if err := summarize(os.Stdin, os.Stdout, *verbose); err != nil {
		fmt.Fprintln(os.Stderr, "report: read the output of go test:", err)
		os.Exit(1)
	}
}
