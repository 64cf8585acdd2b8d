package integration

import (
	"errors"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"warren/cluster/identity"
	"warren/cluster/raftgroup"
	"warren/internal/longtest"
	"warren/mq/chunk"
	"warren/node/groups"
	"warren/node/settings"
	"warren/storage/vfs"
	"warren/test/harness/fault"
	"warren/test/sim/cluster"
	"warren/test/sim/linktest"
)

// damageCluster is a cluster with one stream, whose log is truncated so that only a snapshot can repair it.
type damageCluster struct {
	*linktest.Cluster
	t              *testing.T
	configs        *sync.Map // *settings.Config by name
	group          uint64
	leader         string
	firstSegment   [2]string // the key of the first segment in cluster.StreamFiles
	intactContents string    // of the first segment
}

func withStream(t *testing.T, test func(c *damageCluster)) {
	configs := new(sync.Map)
	linktest.RunWith(t, []int{3}, func(_ int, cfg *settings.Config) {
		cfg.Tuning.Limits.QueueSnapshotEntries, cfg.Tuning.Limits.QueueTrailingEntries = 4, 2
		configs.Store(cfg.Name, cfg)
	}, func(t *testing.T, all []*linktest.Cluster) {
		c := &damageCluster{Cluster: all[0], t: t, configs: configs}
		c.DeclareQueue("s", streamArgs("x-stream-max-segment-size-bytes", 1))
		awaitStreamGroups(c.Cluster, 3)
		c.publish(16)
		if err := c.Heal(); err != nil {
			t.Fatal(err)
		}
		s := clusterStatus(c.Cluster)
		c.group = s.Queues[0].Group
		for _, m := range s.Members {
			if m.ID == s.Queues[0].Leader {
				c.leader = m.Name
			}
		}
		files := cluster.StreamFiles(c.Cluster.Cluster)[c.leader]
		c.firstSegment = slices.MinFunc(slices.Collect(maps.Keys(files)), func(a, b [2]string) int { return strings.Compare(a[1], b[1]) })
		c.intactContents = files[c.firstSegment]
		test(c)
	})
}

func (c *damageCluster) publish(entries int) {
	for range entries {
		c.Publish("", "s", "message")
	}
}

func (c *damageCluster) damageFirstSegment(change func(files vfs.FS, path string) error) {
	stored, _ := c.configs.Load(c.leader)
	cfg := stored.(*settings.Config)
	dir := filepath.Join(raftgroup.Folder(filepath.Join(cfg.DataDir, identity.GroupsDir)).Dir(c.group), groups.StreamsDir)
	names, err := cfg.Files.List(dir)
	for _, name := range names {
		err = errors.Join(err, change(cfg.Files, filepath.Join(dir, name, c.firstSegment[1])))
	}
	if err != nil || len(names) == 0 {
		c.t.Fatal(names, err)
	}
}

func (c *damageCluster) awaitIntactSegment() {
	c.Await("an intact segment on three nodes", func() bool {
		intactCount := 0
		for _, files := range cluster.StreamFiles(c.Cluster.Cluster) {
			if files[c.firstSegment] == c.intactContents {
				intactCount++
			}
		}
		return intactCount == 3
	})
}

func (c *damageCluster) nodeIndex(name string) (i int) {
	for c.Name(c.Node(i)) != name {
		i++
	}
	return i
}

func truncateFile(files vfs.FS, path string) error {
	f, err := files.Create(path)
	if err != nil {
		return err
	}
	return f.Close()
}

func corruptByte(files vfs.FS, path string) error {
	f, err := files.Edit(path)
	if err != nil {
		return err
	}
	_, err = f.WriteAt([]byte{0xFF}, int64(chunk.SegmentHeadBytes)+80)
	return errors.Join(err, f.Close())
}

func TestSnapshotDetectsLostSegment(t *testing.T) {
	for name, change := range map[string]func(vfs.FS, string) error{"removed": vfs.FS.Remove, "emptied": truncateFile} {
		t.Run(name, func(t *testing.T) {
			withStream(t, func(c *damageCluster) {
				c.damageFirstSegment(change)
				c.publish(8)
				c.awaitIntactSegment()
			})
		})
	}
}

func TestNewNodeDoesNotCopyDamagedSegment(t *testing.T) {
	longtest.Require(t, "replicates streams in a simulated cluster")
	for name, change := range map[string]func(vfs.FS, string) error{"changed": corruptByte, "emptied": truncateFile} {
		t.Run(name, func(t *testing.T) {
			withStream(t, func(c *damageCluster) {
				c.damageFirstSegment(change)
				injectAndHeal(t, c.Cluster, fault.Fault{Kind: fault.Forget, Node: c.nodeIndex(c.leader) + 1})
				c.awaitIntactSegment()
			})
		})
	}
}

// A write must fail if its file is missing. If it waited instead, it would block the leader's log, and with
// it the snapshot that detects the loss.
func TestWriteDetectsLostSegment(t *testing.T) {
	withStream(t, func(c *damageCluster) {
		c.damageFirstSegment(func(files vfs.FS, path string) error { return files.Remove(filepath.Dir(path)) })
		c.publish(8)
		c.awaitIntactSegment()
		c.AwaitReady("s", 24)
	})
}
