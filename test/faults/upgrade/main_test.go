// Package upgrade tests rolling restarts and upgrades of a cluster, and reading the data directories and backups
// of older builds. It uses the last released revision (testdata/landed), clients and the harness.
//
// The tests whose names begin with TestLong are exhaustive or build older releases, and CI omits them. The files with
// the build tag fixtures create the archives in testdata; make fixtures runs them.
package upgrade

import (
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"testing"

	"warren/test/harness"
)

// buildsEnv names the directory in which the tests share the binaries of revisions.
const buildsEnv = "UPGRADE_BUILDS"

func TestMain(m *testing.M) {
	dir, err := os.MkdirTemp("", "warren-builds-")
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	os.Setenv(buildsEnv, dir)

	code := harness.Main(m)
	os.RemoveAll(dir)
	os.Exit(code)
}

// binaryOf returns the binary of a revision. It is built once per run, unless parallel tests ask for it.
func binaryOf(t *testing.T, rev string) string {
	t.Helper()
	exe := filepath.Join(os.Getenv(buildsEnv), "warren-"+url.PathEscape(rev))
	if _, err := os.Stat(exe); err == nil {
		return exe
	}
	if err := os.Rename(harness.BuildRevision(t, rev), exe); err != nil {
		t.Fatal(err)
	}
	return exe
}
