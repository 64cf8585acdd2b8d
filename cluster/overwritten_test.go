package cluster

import (
	"os"
	"path/filepath"
	"testing"

	"warren/cluster/clustertest"
	"warren/cluster/identity"
	"warren/cluster/raftgroup"
)

// Saving must still work after the operator has deleted an earlier copy, because a replica that cannot be
// saved stops replicating from its leader.
func TestSaveOverwrittenAfterCopyDeleted(t *testing.T) {
	runSimulated(t, func(t testing.TB) {
		n := startNode(t, loopbackConfig(t), nil)
		for _, gid := range []uint64{1, 2} {
			g, err := n.OpenGroup(gid, new(journal), raftgroup.Options{Bootstrap: []string{n.id}})
			clustertest.Must(t, err)
			dir, err := n.saveOverwritten(g)
			clustertest.Must(t, err)
			if !raftgroup.Folder(filepath.Join(dir, identity.GroupsDir)).Has(gid) {
				t.Fatalf("%s has no copy of group %d", dir, gid)
			}
			clustertest.Must(t, os.RemoveAll(filepath.Dir(dir)))
		}
	})
}
