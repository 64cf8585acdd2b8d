// Package upgrade tests rolling restarts and upgrades of a cluster, and reading the data directories and backups
// of older builds. It uses the last released revision (testdata/landed), clients and the harness. The files with
// the build tag fixtures create the archives in testdata; make fixtures runs them.
package upgrade

import (
	"os"
	"testing"

	"warren/test/harness"
)

func TestMain(m *testing.M) { os.Exit(harness.Main(m)) }
