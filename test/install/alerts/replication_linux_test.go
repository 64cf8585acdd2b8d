package alerts

import (
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/hashicorp/raft"

	"warren/fsm/queue"
	"warren/storage/raftlog"
	"warren/test/harness"
	"warren/test/harness/nemesis"
)

// groupLog is the log of group 1 in the data directory of a node that uses boltdb.
const groupLog = "groups/00000001/log.bolt"

// replicas returns the nodes that have a replica of group 1.
func (l *lab) replicas() []int {
	return slices.DeleteFunc(l.Running(), func(i int) bool {
		return len(l.prometheus.query(fmt.Sprintf(`last_over_time(warren_raft_voters{instance="node%d",group="1"}[1h])`, i))) == 0
	})
}

func deletedPod(l *lab) {
	l.start(3)
	l.watch()
	l.prometheus.discover(l.targets[:2]...)
	l.prometheus.await(`absent(up{instance="node3"})`)
	l.Node(3).Stop()
	l.fires("")
	l.Node(3).Start()
	l.resolves()
}

// The metadata has five replicas and can lose another. The queues have three.
func oneOfFiveNodesLost(l *lab) {
	l.start(5, "--replicas", "3")
	l.watch()
	lost := l.Node(l.replicas()[0])
	lost.Kill()
	l.fires(`group="1"`)
	l.spares(`group="0"`)
	lost.Start()
	l.resolves()
}

// Only nodes without a replica remain to report the group.
func allReplicasLost(l *lab) {
	l.start(5, "--replicas", "3")
	l.watch()
	lost := l.replicas()
	for _, i := range lost {
		l.Node(i).Kill()
	}
	l.prometheus.await(`absent(warren_raft_leader{group="1"})`)
	l.fires(`group="1"`)
	l.fires(`group="0"`)
	for _, i := range lost {
		l.Node(i).Start()
	}
	l.resolves()
}

func crashingLeaders(l *lab) {
	l.start(3)
	l.declare("orders", nil)
	l.watch()
	harness.Await(l.t, "enough elections", func() bool {
		leader := l.Node(l.Leader(1, "orders"))
		leader.Kill()
		leader.Start()
		l.WaitReady()
		return len(l.prometheus.query(fmt.Sprintf(`ALERTS{alertname=%q,group="1"}`, l.alert))) > 0
	}, nil)
	l.fires(`group="1"`)
}

func replicaThatCannotWrite(l *lab) {
	l.create(3, "--raft-log-store", "boltdb") // unlike the WAL, it has no old files to reuse
	disk := nemesis.SmallDisk(l.t, l.Node(3).Dir())
	l.boot()
	l.declare("orders", nil)
	l.watch()
	disk.Fill()
	l.publish("orders", 32, make([]byte, 1<<20)) // more than the log has allocated
	l.publish("orders", 1500, nil)
	l.fires(`instance="node3",group="1"`)
	l.spares(`instance!="node3"`)
	disk.Free()
	l.resolves()
}

// storeOnThreeNodes starts a watched cluster, and waits until each node has a message in its groupLog.
func (l *lab) storeOnThreeNodes(body string) {
	l.start(3, "--raft-log-store", "boltdb")
	l.declare("orders", nil)
	l.publish("orders", 1, []byte(body))
	l.watch()
	l.prometheus.await(`count_values("index", rabbitmq_raft_last_applied{group="1"}) == 3`)
}

// The replica stays damaged, because its rebuild needs both other nodes.
func corruptLog(l *lab) {
	l.storeOnThreeNodes("an intact message")
	l.Node(3).Kill()
	l.Node(2).Kill()
	path := filepath.Join(l.Node(3).Dir(), groupLog)
	must(l.t, os.WriteFile(path, []byte(strings.ReplaceAll(read(l.t, path), "intact", "broken")), 0o600))
	l.Node(3).Start()
	l.fires(`instance="node3",group="1"`)
	l.spares(`instance!="node3"`)
	l.Node(2).Start()
	l.resolves()
}

// An entry changes and gets a valid checksum, as if faulty memory had changed it before it was written.
func divergedReplica(l *lab) {
	l.storeOnThreeNodes("a message")
	l.Node(3).Kill()
	options := raftlog.Options{Log: slog.Default(), Fatal: func(err error) { l.t.Error(err) }}
	log, err := raftlog.OpenBolt(filepath.Join(l.Node(3).Dir(), groupLog), options)
	must(l.t, err)
	var entry raft.Log
	for index := uint64(1); !strings.Contains(string(entry.Data), "a message"); index++ {
		must(l.t, log.GetLog(index, &entry))
	}
	entry.Data = queue.AppendReserve(entry.Data, 1<<40, 1)
	must(l.t, log.StoreLog(&entry))
	must(l.t, log.Close())
	l.Node(3).Start()
	l.WaitReady()
	l.publish("orders", 1000, nil) // replicas are compared at every 1000th entry
	l.fires(`instance="node3"`)
}
