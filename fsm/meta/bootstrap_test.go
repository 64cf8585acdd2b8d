package meta

import (
	"slices"
	"testing"

	"warren/mq"
)

func TestRetriedBootstrapKeepsFirstLayout(t *testing.T) {
	l := &testLog{t: t, state: New()}
	first, second := []mq.NodeID{"n1", "n2", "n3"}, []mq.NodeID{"n3", "n4", "n5"}
	stale := l.state.View()
	for _, members := range [][]mq.NodeID{first, second} {
		layout := [][]mq.NodeID{members}
		l.apply(append(stale.PrepareCluster(LevelOldest, layout), ClusterInit{ClusterID: "c1", Groups: layout, DefaultVHost: "/"})...)
	}
	v := l.state.View()
	if got := v.BootstrapMembers(1); !slices.Equal(got, first) || !slices.Equal(v.Group(1).Replicas, first) {
		t.Errorf("bootstrap members %v, replicas %v; want %v for both", got, v.Group(1).Replicas, first)
	}
}

func TestRepeatedBootstrapKeepsLevelAndRetention(t *testing.T) {
	l := &testLog{t: t, state: New()}
	entry := append(l.state.View().PrepareCluster(LevelOldest, nil), ClusterInit{ClusterID: "c1", DefaultVHost: "/"})

	l.apply(entry...)
	if v := l.state.View(); v.Level() != LevelOldest || v.TrashRetentionMs() != DefaultTrashRetentionMs {
		t.Fatalf("a new cluster has level %d and a retention of %d ms", v.Level(), v.TrashRetentionMs())
	}

	l.apply(SetLevel(LevelNewest), SetTrashRetention(0))
	l.apply(entry...)
	if v := l.state.View(); v.Level() != LevelNewest || v.TrashRetentionMs() != 0 {
		t.Errorf("the duplicate has left level %d and a retention of %d ms", v.Level(), v.TrashRetentionMs())
	}
}
