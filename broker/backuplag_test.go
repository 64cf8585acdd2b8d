package broker

import (
	"testing"
	"time"

	"warren/broker/peer"
	"warren/fsm/meta"
	"warren/fsm/queue"
	"warren/internal/fields"
	"warren/mq"
)

// wantCompleteBackup takes a backup on a node and checks that it has each message of "q" once.
func wantCompleteBackup(t *testing.T, node *testNode) {
	t.Helper()
	if n := len(node.readBackup(t, node.mustCapture(t), "q")); n != initialMessageCount {
		t.Errorf("the backup has %d messages, want %d", n, initialMessageCount)
	}
}

func TestBackupOfRelocatedQueueWithStaleLeader(t *testing.T) {
	for _, g := range []mq.GroupID{1, 2} {
		atOldestAndNewestLevel(t, 2, func(t *testing.T, h *testCluster) {
			h.declareWithMessages(t, mq.QueueDeclare{})
			delayedStep := h.delayStep(queue.StepActivate)
			relocationDone := h.startRelocation(t, h.nodes[0], 2)
			deliver := <-delayedStep
			wantCompleteBackup(t, h.nodes[0]) // both groups have the messages
			deliver()
			if err := <-relocationDone; err != nil {
				t.Fatal(err)
			}
			defer h.relocateWithLag(t, h.nodes[2], 1)()
			h.setLeader(g, h.nodes[2])
			wantCompleteBackup(t, h.nodes[0])
		})
	}
}

func TestBackupOfQueueRelocatedToNewGroup(t *testing.T) {
	atOldestAndNewestLevel(t, 2, func(t *testing.T, h *testCluster) {
		h.declareWithMessages(t, mq.QueueDeclare{})
		delayedCall := h.delayCall(peer.CallBackup, func(p *fields.Reader) bool { return p.Uint() == 2 })
		backupDone := make(chan struct{})
		go func() { defer close(backupDone); wantCompleteBackup(t, h.nodes[0]) }()
		deliver := <-delayedCall
		h.groups[3] = &testLog{cluster: h, group: 3, applied: map[mq.NodeID]int{}, laggingNodes: map[mq.NodeID]bool{}}
		for _, n := range h.nodes {
			n.AddShard(3, nil).Start(testReplica{h.groups[3], n})
		}
		if _, err := h.nodes[0].Propose(t.Context(), meta.AddGroup(3, h.nodes[0].View().Group(1).Replicas)...); err != nil {
			t.Fatal(err)
		}
		h.setLeader(3, h.nodes[2])
		h.awaitLeaders(t)
		if err := h.relocateQueue(t, h.nodes[0], "q", 3); err != nil {
			t.Fatal(err)
		}
		deliver()
		<-backupDone
	})
}

// The groups act on the end of a relocation as soon as it is committed. A lease guarantees only that a node's
// View has the acknowledged changes, so the View may still show the old group.
func TestBackupDuringUnacknowledgedRelocation(t *testing.T) {
	atOldestAndNewestLevel(t, 2, func(t *testing.T, h *testCluster) {
		h.declareWithMessages(t, mq.QueueDeclare{})
		laggingNode := h.nodes[2]
		delayedStep := h.delayStep(queue.StepActivate)
		relocationDone := h.startRelocation(t, h.nodes[0], 2)
		deliver := <-delayedStep
		if _, err := laggingNode.Metadata().MayRoute(t.Context()); err != nil { // takes a lease
			t.Fatal(err)
		}
		catchUp := h.lag(mq.MetadataGroup, laggingNode)
		deliver()
		<-time.After(10 * time.Millisecond)
		time.AfterFunc(50*time.Millisecond, catchUp)
		wantCompleteBackup(t, laggingNode)
		if err := <-relocationDone; err != nil {
			t.Error(err)
		}
	})
}

func TestRestoreIntoFormerGroupFailsAndCanBeRetried(t *testing.T) {
	atOldestAndNewestLevel(t, 2, func(t *testing.T, h *testCluster) {
		s, laggingNode := h.declareWithMessages(t, mq.QueueDeclare{}), h.nodes[2]
		all := h.nodes[0].readBackup(t, h.nodes[0].mustCapture(t), "q")
		s.mustChange(t, mq.QueuePurge{Name: "q"})
		catchUp := h.relocateWithLag(t, laggingNode, 2)
		q := laggingNode.View().Queue("/", "q")
		laggingNode.Home.Changed(meta.QueueRelocated{Queue: q, From: 1, Attempt: q.Leaving.Attempt}) // releases the queue's held operations, as a restart would
		time.AfterFunc(time.Second, catchUp)
		if n, err := laggingNode.Restore(t.Context(), q, 7, all); err == nil {
			t.Errorf("Restore succeeded with %d of %d messages, want an error", n, initialMessageCount)
		}
		catchUp()
		for _, want := range []int{initialMessageCount, 0} {
			if n, err := laggingNode.Restore(t.Context(), q, 7, all); err != nil || n != want {
				t.Errorf("restored %d messages, want %d; err = %v", n, want, err)
			}
		}
	})
}
