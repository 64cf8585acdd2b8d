// Package alarm tracks which nodes are low on memory or disk space, and blocks the affected publishers.
//
// An alarm blocks the publishers that are connected to its node, and publishers on other nodes whose messages
// go to queues that its node leads. Disk alarms on a majority of a queue's replicas block its publishers too.
// Consumers and all other publishers continue, unlike in RabbitMQ, which blocks all publishers of a cluster. The
// package does not detect the shortages itself.
package alarm

import (
	"context"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"warren/broker/peer"
	"warren/broker/route"
	"warren/fsm/meta"
	"warren/internal/fields"
	"warren/mq"
)

const (
	reasonBytesMax = 255 // limits the length of a reason received from a peer
	// recheckInterval is how often a blocked publisher checks whether its queue has a new leader.
	recheckInterval = 250 * time.Millisecond
)

// Table holds the alarms of this node and its connected peers.
type Table struct {
	peers     *peer.Peers
	view      func() *meta.View
	anyRaised atomic.Bool // read for every publish
	sendMu    sync.Mutex  // held from reading the local reason until it is sent, so the last frame is the newest

	mu      sync.Mutex
	reasons map[mq.NodeID]string
	changed chan struct{} // closed and replaced whenever an alarm is raised or cleared
}

// New returns a Table without alarms.
func New(peers *peer.Peers, view func() *meta.View) *Table {
	return &Table{peers: peers, view: view, reasons: map[mq.NodeID]string{}, changed: make(chan struct{})}
}

// set raises or changes a node's alarm. An empty reason clears it.
func (t *Table) set(node mq.NodeID, reason string) {
	reason = reason[:min(len(reason), reasonBytesMax)]
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.reasons[node] == reason {
		return
	}
	t.reasons[node] = reason
	if reason == "" {
		delete(t.reasons, node)
	}
	t.anyRaised.Store(len(t.reasons) > 0)
	close(t.changed)
	t.changed = make(chan struct{})
}

// Raised reports whether any node has an alarm. It takes no lock.
func (t *Table) Raised() bool { return t.anyRaised.Load() }

// Alarm returns the reason of a node's alarm, or "".
func (t *Table) Alarm(node mq.NodeID) string {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.reasons[node]
}

// LowOnMemory reports whether the leader of a group has a memory alarm.
func (t *Table) LowOnMemory(g mq.GroupID) bool {
	if !t.Raised() {
		return false
	}
	leader, known := t.peers.Leader(g)
	return known && strings.Contains(t.Alarm(leader.Node), "memory")
}

// LowOnDisk reports whether a disk alarm blocks this node's messages for a group.
func (t *Table) LowOnDisk(g mq.GroupID) bool {
	reason, _ := t.blockingReason([]route.Target{{Group: g}})
	return strings.Contains(reason, "disk")
}

// AnyAlarm returns the reason of one of the alarms, or "".
func (t *Table) AnyAlarm() string {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, reason := range t.reasons {
		return reason
	}
	return ""
}

// SetAlarm raises this node's alarm with a reason for clients. An empty reason clears it.
func (t *Table) SetAlarm(reason string) {
	t.set(t.peers.Self(), reason)
	for _, p := range t.peers.Peers() {
		t.SendAlarm(p)
	}
}

// SendAlarm sends this node's alarm state to a peer.
func (t *Table) SendAlarm(to mq.NodeID) {
	t.sendMu.Lock()
	defer t.sendMu.Unlock()
	t.peers.Send(to, fields.AppendString([]byte{peer.FrameAlarm}, t.Alarm(t.peers.Self())))
}

// ReceiveAlarm handles a peer.FrameAlarm.
func (t *Table) ReceiveAlarm(from mq.NodeID, p *fields.Reader) {
	if reason := p.Text(); p.Err() == nil {
		t.set(from, reason)
	}
}

// ForgetAlarm clears the alarm of a disconnected peer.
func (t *Table) ForgetAlarm(node mq.NodeID) {
	if node != t.peers.Self() { // the local alarm must survive the loss of the node's lane to itself
		t.set(node, "")
	}
}

// AwaitAlarms waits until no alarm blocks a message for targets, or ctx ends. If it has to wait, it first
// calls onBlocked, once.
func (t *Table) AwaitAlarms(ctx context.Context, targets []route.Target, onBlocked func(reason string)) error {
	for first := true; ; first = false {
		reason, changed := t.blockingReason(targets)
		if reason == "" {
			return nil
		}
		if first {
			onBlocked(reason)
		}
		select {
		case <-changed:
		case <-time.After(recheckInterval):
		case <-ctx.Done():
		}
		if err := ctx.Err(); err != nil {
			return err
		}
	}
}

// Blocks reports whether AwaitAlarms would wait.
func (t *Table) Blocks(targets []route.Target) bool { return t.Reason(targets) != "" }

// Reason returns the alarm that blocks a message for targets, or "".
func (t *Table) Reason(targets []route.Target) string {
	reason, _ := t.blockingReason(targets)
	return reason
}

// blockingReason returns the alarm of this node or of a target's group.
func (t *Table) blockingReason(targets []route.Target) (reason string, changed <-chan struct{}) {
	t.mu.Lock()
	reason, changed = t.reasons[t.peers.Self()], t.changed
	t.mu.Unlock()
	for i := 0; reason == "" && i < len(targets); i++ {
		reason = t.groupAlarm(targets[i].Group)
	}
	return reason, changed
}

// groupAlarm returns the alarm of a group's leader, or a disk alarm if a majority of its replicas have
// one. Leadership moves away from full disks, so the leader's alarm alone would let the other disks fill up.
func (t *Table) groupAlarm(id mq.GroupID) (reason string) {
	if leader, known := t.peers.Leader(id); known {
		reason = t.Alarm(leader.Node)
	}
	group := t.view().Group(id)
	if reason != "" || group == nil {
		return reason
	}
	full := 0
	for _, node := range group.Replicas {
		if alarm := t.Alarm(node); strings.Contains(alarm, "disk") {
			reason = alarm
			full++
		}
	}
	if full <= len(group.Replicas)/2 {
		return ""
	}
	return reason
}
