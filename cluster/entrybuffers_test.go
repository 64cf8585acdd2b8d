package cluster

import (
	"testing"

	"warren/cluster/lane"
)

func TestEntryBuffersPooledOnlyWithWAL(t *testing.T) {
	for store, want := range map[string]bool{LogStoreWAL: true, LogStoreBolt: false} {
		c := &Cluster{cfg: Config{LogStore: store}, lanes: new(lane.Lanes)}
		if got := c.entryBuffers() != nil; got != want {
			t.Errorf("%s: pooled = %v", store, got)
		}
	}
}
