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
	"sync"
	"testing"

	"warren/test/harness"
)

// builds holds the binaries of revisions, which the tests share.
var builds struct {
	sync.Mutex
	dir string
}

func TestMain(m *testing.M) {
	var err error
	if builds.dir, err = os.MkdirTemp("", "warren-builds-"); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}

	code := harness.Main(m)
	os.RemoveAll(builds.dir)
	os.Exit(code)
}

// binaryOf returns the binary of a revision. It is built once per run.
func binaryOf(t *testing.T, rev string) string {
	t.Helper()
	builds.Lock()
	defer builds.Unlock()

	exe := filepath.Join(builds.dir, "warren-"+url.PathEscape(rev))
	if _, err := os.Stat(exe); err == nil {
		return exe
	}
	if err := os.Rename(harness.BuildRevision(t, rev), exe); err != nil {
		t.Fatal(err)
	}
	return exe
}
