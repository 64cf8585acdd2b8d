package cluster

import "testing"

func TestRestoreDisks(t *testing.T) {
	simulate(t, Config{Seed: 1, Nodes: 3, Groups: 1}, func(t *testing.T, c *Cluster) {
		publishOne := func() {
			if err := withChannel(c, 0, publish); err != nil {
				t.Fatal(err)
			}
		}
		publishOne()
		images := c.SnapshotDisks()
		for restore := range 2 {
			publishOne()
			c.RestoreDisks(images...)
			if count := deleteQueue(t, c); count != 1 {
				t.Errorf("restore %d has %d messages, want the one from before the snapshot", restore, count)
			}
		}
	})
}
