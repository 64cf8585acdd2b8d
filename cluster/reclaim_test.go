package cluster

import (
	"testing"

	"warren/cluster/clustertest"
	"warren/cluster/raftgroup"
)

// slowLinker is a journal whose steps of a reclaim last until released is closed.
type slowLinker struct {
	journal
	released chan struct{}
}

func (m *slowLinker) BodyBytes() int64 { return 0 }

func (m *slowLinker) LinkedBytes() int64 {
	<-m.released
	return 0
}

func TestUnfinishedStepsShareTheHeadroom(t *testing.T) {
	runSimulated(t, func(t testing.TB) {
		n := startNode(t, loopbackConfig(t), nil)
		released := make(chan struct{})
		defer close(released)

		const headroom = 300
		copyBytesMax := n.shareCopyBytes(func() int64 { return headroom / 3 })
		granted := int64(0)
		for gid := range uint64(4) {
			g, err := n.OpenGroup(gid+1, &slowLinker{released: released}, raftgroup.Options{Bootstrap: []string{n.id}})
			clustertest.Must(t, err)
			g.Reclaim(t.Context(), raftgroup.Shortage{FreeBytes: n.freeBytes})
			granted += copyBytesMax()
		}

		if granted <= headroom/3 || granted > headroom/3*2 {
			t.Errorf("four steps may copy %d bytes into a headroom of %d", granted, headroom)
		}
	})
}
