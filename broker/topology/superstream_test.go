package topology

import (
	"context"
	"strconv"
	"testing"

	"warren/fsm/meta"
	"warren/mq"
)

// racingPlacer calls race while a creation places its partitions, after it has found its names free.
type racingPlacer struct{ race func() }

func (racingPlacer) PrepareStreams(context.Context) error { return nil }

func (p racingPlacer) GroupFor(string, string, mq.Table) mq.GroupID {
	p.race()
	return mq.FirstStreamGroup
}

// Older nodes cannot read the condition. Without it, a partition remains, because it may already have messages.
func TestTheLoserOfARaceAddsAPartitionOnlyBelowItsFeatureLevel(t *testing.T) {
	for level, added := range map[int]bool{meta.LevelFreeNames - 1: true, meta.LevelFreeNames: false} {
		f := newTopo(t)
		_, err := f.catalog.ProposeOnce(t.Context(), meta.SettingPut{Name: meta.LevelSetting, Value: strconv.Itoa(level)},
			meta.StreamGroupAdd{ID: mq.FirstStreamGroup, Replicas: []mq.NodeID{"n1"}})
		if err != nil {
			t.Fatal(err)
		}
		winner := racingPlacer{func() { f.must(mq.ExchangeDeclare{Name: "s", Type: "direct", Durable: true}) }}
		_, err = New(f.catalog, f.queues, winner, f.who, nil).Change(t.Context(), mq.SuperStreamDeclare{
			Name: "s", Partitions: []string{"s-0"}, BindingKeys: []string{"0"}, Args: mq.Table{{Key: "x-queue-type", Value: "stream"}},
		})
		wantText(t, err, "RESOURCE_LOCKED - exchange 's' in vhost '/' already exists")
		if got := f.catalog.View().Queue("/", "s-0") != nil; got != added {
			t.Errorf("at level %d the partition exists: %v", level, got)
		}
	}
}
