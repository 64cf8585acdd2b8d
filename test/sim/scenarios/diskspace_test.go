package scenarios

import (
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"warren/node"
	"warren/test/sim/linktest"
)

func TestPurgeDuringDiskAlarmFreesSpaceOnAllReplicas(t *testing.T) {
	const messages, bodyBytes = 30, 10_000
	var disks sync.Map // by node name: a function that returns the size of the groups' files
	configure := func(cfg *node.Config) {
		cfg.Groups = 1
		cfg.Tuning.Limits.BodyMemoryBytes, cfg.Tuning.Limits.ChunkBytes = 1, bodyBytes
		files, dir := cfg.Files, filepath.Join(cfg.DataDir, "groups")
		disks.Store(cfg.Name, func() int64 { return bytesBelow(files, dir) })
	}
	simulate(t, 3, func(f *fixture) {
		bodies := linktest.Numbered(messages)
		for i := range bodies {
			bodies[i] += strings.Repeat(" ", bodyBytes)
		}
		for _, queue := range []string{"kept", "purged"} {
			f.DeclareQueue(queue, nil)
			f.Bind(queue, "", "amq.fanout")
		}
		f.Publish("amq.fanout", "", bodies...)
		for i := range f.Size() {
			f.setDiskFreeLimit(f.Node(i), "60GB")
		}
		<-time.After(5 * time.Second)
		f.Do("DELETE", "/api/queues/%2F/purged/contents", nil, nil)
		<-time.After(5 * time.Second)
		for name, measure := range disks.Range {
			if got := measure.(func() int64)(); got > messages*bodyBytes*12/10 {
				f.t.Errorf("%s stores %d bytes for %d of messages", name, got, messages*bodyBytes)
			}
		}
		f.restartEach(func() {})
		if got := linktest.Bodies(f.Drain("kept", messages)); !slices.Equal(got, bodies) {
			f.t.Error("the other queue's messages have changed")
		}
	}, configure)
}
