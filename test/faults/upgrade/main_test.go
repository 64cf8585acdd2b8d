// Package upgrade holds what must be true while the nodes of a cluster are restarted
// and replaced by other builds, one after the other, and of data folders that older
// builds have left. It knows the revisions that were landed (testdata/landed), AMQP's
// client side and the harness, and nothing inside a node.
package upgrade

import (
	"os"
	"testing"

	"warren/test/harness"
)

func TestMain(m *testing.M) { os.Exit(harness.Main(m)) }
