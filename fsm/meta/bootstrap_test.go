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
		l.apply(append(stale.RecordLayout(layout, LevelReplicaCount), ClusterInit{ClusterID: "c1", Groups: layout, DefaultVHost: "/"})...)
	}
	v := l.state.View()
	if got := v.BootstrapMembers(1); !slices.Equal(got, first) || !slices.Equal(v.Group(1).Replicas, first) {
		t.Errorf("bootstrap members %v, replicas %v; want %v for both", got, v.Group(1).Replicas, first)
	}
	if v.Level() != LevelReplicaCount {
		t.Errorf("level = %d, want %d", v.Level(), LevelReplicaCount)
	}
}

func TestReplicaCountWaitsForItsLevel(t *testing.T) {
	l := newLog(t)
	l.mustApply(SetReplicaCount(LargeReplicaCount))
	for _, c := range []struct{ level, want int }{{LevelReplicaCount - 1, 3}, {LevelReplicaCount, 5}} {
		l.mustApply(SetLevel(c.level))
		if got := l.state.View().ReplicaCount(); got != c.want {
			t.Errorf("at level %d: got %d replicas, want %d", c.level, got, c.want)
		}
	}
}
