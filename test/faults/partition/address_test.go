package partition

import (
	"fmt"
	"slices"
	"testing"

	"warren/management/api"
	"warren/test/harness"
	"warren/test/harness/load"
)

func TestRunningNodeRejoinsAtItsNewAddress(t *testing.T) {
	t.Parallel()
	b := newTestbed(t, 3, "--cluster-listen", ":25672", "--cluster-advertise", "")
	address := b.ChangeAddress(3) + ":25672"
	var status api.Status
	harness.Await(t, "a peer reaches the node at "+address, func() bool {
		status, _ = b.Cluster.Status(1)
		return slices.ContainsFunc(status.Members, func(m api.Member) bool { return m.Address == address && m.Alive })
	}, func() string { return fmt.Sprint(status.Members) })

	b.Stop(2) // a majority now needs the node that has moved
	load.Declare(t, b.channel(1), "after the move", nil)
}
