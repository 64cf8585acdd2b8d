package transfer

import (
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"warren/broker/brokertest"
	"warren/broker/peer"
	"warren/fsm/meta"
	"warren/fsm/queue"
	"warren/internal/fields"
	"warren/mq"
)

// wantCompleteBackup takes a backup on a node and checks that it has each message of "q" once.
func wantCompleteBackup(t *testing.T, node *brokertest.Node) {
	t.Helper()
	if n := len(node.ReadBackup(t, node.MustCapture(t), "q")); n != brokertest.InitialMessageCount {
		t.Errorf("the backup has %d messages, want %d", n, brokertest.InitialMessageCount)
	}
}

func TestBackupOfRelocatedQueueWithStaleLeader(t *testing.T) {
	for _, g := range []mq.GroupID{1, 2} {
		brokertest.WithCluster(t, 2, func(t *testing.T, h *brokertest.Cluster) {
			h.DeclareWithMessages(t, mq.QueueDeclare{})
			delayedStep := h.DelayStep(queue.StepActivate)
			relocationDone := h.StartRelocation(t, h.Nodes[0], 2)
			deliver := <-delayedStep
			wantCompleteBackup(t, h.Nodes[0]) // both groups have the messages
			deliver()
			if err := <-relocationDone; err != nil {
				t.Fatal(err)
			}
			defer h.RelocateWithLag(t, h.Nodes[2], 1)()
			h.SetLeader(g, h.Nodes[2])
			wantCompleteBackup(t, h.Nodes[0])
		})
	}
}

func TestBackupOfQueueRelocatedToNewGroup(t *testing.T) {
	brokertest.WithCluster(t, 2, func(t *testing.T, h *brokertest.Cluster) {
		h.DeclareWithMessages(t, mq.QueueDeclare{})
		delayedCall := h.DelayCall(peer.KindBackup, func(p *fields.Reader) bool { return p.Uint() == 2 })
		backupDone := make(chan struct{})
		go func() { defer close(backupDone); wantCompleteBackup(t, h.Nodes[0]) }()
		deliver := <-delayedCall
		h.Groups[3] = &brokertest.Log{Cluster: h, Group: 3, Applied: map[mq.NodeID]int{}, LaggingNodes: map[mq.NodeID]bool{}}
		for _, n := range h.Nodes {
			n.AddShard(3, nil).Start(brokertest.Replica{Log: h.Groups[3], Node: n})
		}
		if _, err := h.Nodes[0].Propose(t.Context(), meta.AddGroup(3, h.Nodes[0].View().Group(1).Replicas)...); err != nil {
			t.Fatal(err)
		}
		h.SetLeader(3, h.Nodes[2])
		h.AwaitLeaders(t)
		if err := h.RelocateQueue(t, h.Nodes[0], "q", 3); err != nil {
			t.Fatal(err)
		}
		deliver()
		<-backupDone
	})
}

// The groups act on the end of a relocation as soon as it is committed. A lease guarantees only that a node's
// View has the acknowledged changes, so the View may still show the old group.
func TestBackupDuringUnacknowledgedRelocation(t *testing.T) {
	brokertest.WithCluster(t, 2, func(t *testing.T, h *brokertest.Cluster) {
		h.DeclareWithMessages(t, mq.QueueDeclare{})
		laggingNode := h.Nodes[2]
		delayedStep := h.DelayStep(queue.StepActivate)
		relocationDone := h.StartRelocation(t, h.Nodes[0], 2)
		deliver := <-delayedStep
		if err := laggingNode.Metadata().Lease.Await(t.Context()); err != nil { // takes a lease
			t.Fatal(err)
		}
		catchUp := h.Lag(mq.MetadataGroup, laggingNode)
		deliver()
		<-time.After(10 * time.Millisecond)
		time.AfterFunc(50*time.Millisecond, catchUp)
		wantCompleteBackup(t, laggingNode)
		if err := <-relocationDone; err != nil {
			t.Error(err)
		}
	})
}

// A node accepts messages for a queue as soon as it has applied the declaration, which is before that is acknowledged.
func TestBackupDuringUnacknowledgedDeclaration(t *testing.T) {
	brokertest.WithCluster(t, 2, func(t *testing.T, h *brokertest.Cluster) {
		laggingNode, declarer, publisher := h.Nodes[2], h.Nodes[0].Connect(t), h.Nodes[0].Connect(t)
		h.SetLeader(1, h.Nodes[0])
		h.AwaitLeaders(t)
		err := laggingNode.Metadata().Lease.Await(t.Context()) // takes a lease
		if err != nil {
			t.Fatal(err)
		}
		catchUp := h.Lag(mq.MetadataGroup, laggingNode)
		var declaration sync.WaitGroup
		defer declaration.Wait()
		declaration.Go(func() { declarer.MustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true}) })
		synctest.Wait()
		for range brokertest.InitialMessageCount {
			publisher.PublishTo(t, "", "q", "confirmed", -1)
		}
		time.AfterFunc(50*time.Millisecond, catchUp)
		captured := laggingNode.MustCapture(t)
		if captured.View().Queue("/", "q") == nil {
			t.Fatal("the backup lacks the queue")
		}
		count := len(laggingNode.ReadBackup(t, captured, "q"))
		if count != brokertest.InitialMessageCount {
			t.Errorf("the backup has %d messages, want %d", count, brokertest.InitialMessageCount)
		}
	})
}

func TestRestoreIntoFormerGroupFailsAndCanBeRetried(t *testing.T) {
	brokertest.WithCluster(t, 2, func(t *testing.T, h *brokertest.Cluster) {
		s, laggingNode := h.DeclareWithMessages(t, mq.QueueDeclare{}), h.Nodes[2]
		all := h.Nodes[0].ReadBackup(t, h.Nodes[0].MustCapture(t), "q")
		s.MustChange(t, mq.QueuePurge{Name: "q"})
		catchUp := h.RelocateWithLag(t, laggingNode, 2)
		q := laggingNode.View().Queue("/", "q")
		laggingNode.Home.Changed(meta.QueueRelocated{Queue: q, From: 1, Attempt: q.Leaving.Attempt}) // releases the queue's held operations, as a restart would
		time.AfterFunc(time.Second, catchUp)
		if n, err := laggingNode.Restore(t.Context(), q, 7, all); err == nil {
			t.Errorf("Restore succeeded with %d of %d messages, want an error", n, brokertest.InitialMessageCount)
		}
		catchUp()
		for _, want := range []int{brokertest.InitialMessageCount, 0} {
			if n, err := laggingNode.Restore(t.Context(), q, 7, all); err != nil || n != want {
				t.Errorf("restored %d messages, want %d; err = %v", n, want, err)
			}
		}
	})
}
