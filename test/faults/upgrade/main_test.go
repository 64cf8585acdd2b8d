// Package upgrade tests rolling restarts and upgrades of a cluster, and opening the data directories of older
// builds. It uses the released revisions (testdata/landed), AMQP clients and the harness.
package upgrade

import (
	"os"
	"testing"

	"warren/test/harness"
)

func TestMain(m *testing.M) { os.Exit(harness.Main(m)) }
