// Package blocking tracks the queues that take no messages for now, while their neighbours go on.
//
// A queue is blocked for one of two causes: it is among the largest on a disk that is short of space (disk.go), or its
// vhost has reached its quota (quota.go). Each node reports what it measures to all others, and each derives the same
// blocked queues from those reports. A message then waits where it is: with its publisher, or in the queue that
// dead-letters or delays it.
//
// The nodes likewise report the room on their disks, from which a copy of a queue reserves its space (room.go).
//
// Nothing here is replicated, and no message depends on it. A late or lost report only lets a queue grow further, until
// the disk alarm stops it. See ADR 102.
package blocking

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"warren/broker/peer"
	"warren/fsm/meta"
	"warren/mq"
)

// nameBytesMax keeps a reason within the 255 bytes of connection.blocked.
const nameBytesMax = 120

// Table holds the reports of this node and its connected peers. It is safe for concurrent use.
type Table struct {
	lane     peer.Lane
	view     func() *meta.View
	onChange func()

	blocked atomic.Pointer[blockedQueues] // nil while nothing is blocked; read for every publish
	growth  growthSignal
	sendMu  sync.Mutex // held from reading a local report until it is sent, so the last frame is the newest

	mu            sync.Mutex
	diskReports   map[mq.NodeID]DiskReport
	blockingSince map[mq.NodeID]time.Time // of the nodes whose disks block queues
	rooms         map[mq.NodeID]roomReport
	sentRoom      *roomReport // this node's last one
	quotaReports  map[mq.NodeID]QuotaReport
	groupUsage    map[mq.GroupID]GroupUsage // the newest of each group
	quotas        map[string]Quota          // by vhost
	lowestUsage   map[string]int64          // of the vhosts at their quota, since they have reached it
}

// blockedQueues is immutable.
type blockedQueues struct {
	onShortDisk map[mq.QueueID]LargeQueue
	atQuota     map[string]bool     // the vhosts that have reached their quota
	keepingUp   map[mq.QueueID]bool // their queues that go on nevertheless
	growing     map[string]bool     // those of the vhosts that have grown much at their quota
	worked      map[string]bool     // those of the vhosts that have workers, and some of their allowance
	backlogs    map[mq.QueueID]bool // the only queues that wait in these
}

func (b *blockedQueues) equal(other *blockedQueues) bool {
	if b == nil || other == nil {
		return b == other
	}
	return maps.Equal(b.onShortDisk, other.onShortDisk) &&
		maps.Equal(b.atQuota, other.atQuota) &&
		maps.Equal(b.keepingUp, other.keepingUp) &&
		maps.Equal(b.growing, other.growing) &&
		maps.Equal(b.worked, other.worked) &&
		maps.Equal(b.backlogs, other.backlogs)
}

// New returns a Table that blocks nothing. It calls onChange, without a lock, whenever the blocked queues have changed.
func New(lane peer.Lane, view func() *meta.View, onChange func()) *Table {
	return &Table{
		lane:         lane,
		view:         view,
		onChange:     onChange,
		growth:       growthSignal{due: make(chan struct{}, 1)},
		diskReports:  map[mq.NodeID]DiskReport{},
		rooms:        map[mq.NodeID]roomReport{},
		quotaReports: map[mq.NodeID]QuotaReport{},
	}
}

// update calls change with the lock held, and derives the blocked queues again.
func (t *Table) update(change func()) {
	t.mu.Lock()
	change()

	v := t.view()
	blocked := &blockedQueues{onShortDisk: t.findOnShortDiskLocked(v)}
	t.sumUsageLocked(v)
	blocked.atQuota, blocked.keepingUp = t.findAtQuotaLocked(v)
	blocked.growing = t.findGrowingLocked(blocked.atQuota)
	blocked.worked, blocked.backlogs = t.findWorkedLocked(v, blocked)
	if len(blocked.onShortDisk) == 0 && len(blocked.atQuota) == 0 {
		blocked = nil
	}

	hasChanged := !blocked.equal(t.blocked.Swap(blocked))
	t.mu.Unlock()

	if hasChanged {
		t.onChange()
	}
}

// PeerUp sends this node's reports to a peer.
func (t *Table) PeerUp(to mq.NodeID) {
	t.update(func() {})
	t.send(t.diskFrameLocked, to)
	t.send(t.quotaFrameLocked, to)
	t.sendRoom(to)
}

// PeerDown forgets the reports of a disconnected peer.
func (t *Table) PeerDown(node mq.NodeID) {
	if node == t.lane.Self() { // the local reports must survive the loss of the node's lane to itself
		return
	}
	t.update(func() {
		delete(t.diskReports, node)
		delete(t.quotaReports, node)
		delete(t.rooms, node)
	})
}

// send sends one of this node's reports.
func (t *Table) send(frameLocked func() []byte, to ...mq.NodeID) {

	t.sendMu.Lock()
	defer t.sendMu.Unlock()

	t.mu.Lock()
	frame := frameLocked()
	t.mu.Unlock()

	for _, node := range to {
		t.lane.Send(node, slices.Clone(frame))
	}
}

// BlocksAny reports whether some queue is blocked. It takes no lock.
func (t *Table) BlocksAny() bool { return t.blocked.Load() != nil }

// Blocks reports whether a publish to a queue must wait. It takes no lock.
func (t *Table) Blocks(id mq.QueueID) bool {
	b := t.blocked.Load()
	return b != nil && (b.isOnShortDisk(id) || b.isAtQuota(t.view(), id))
}

// BlocksReleased is Blocks for a message with mq.Publish.Released. On a short disk, the alarm bounds such messages.
func (t *Table) BlocksReleased(id mq.QueueID) bool {
	b := t.blocked.Load()
	if b == nil {
		return false
	}

	v := t.view()
	return b.isAtQuota(v, id) && b.growing[v.QueueByID(id).VHost]
}

// Reason returns why a publish to a queue must wait, or "". It names nothing outside the queue's vhost.
func (t *Table) Reason(id mq.QueueID) string {
	b := t.blocked.Load()
	if b == nil {
		return ""
	}

	v := t.view()
	q := v.QueueByID(id)
	switch {
	case q == nil:
		return ""
	case b.isAtQuota(v, id):
		return fmt.Sprintf("the vhost has reached its limit max-bytes: %s must wait until messages are consumed or purged", describe(q))
	case b.isOnShortDisk(id):
		return fmt.Sprintf("low on disk: %s is large or growing, and must wait until messages are consumed or purged", describe(q))
	}
	return ""
}

func describe(q *meta.Queue) string {
	name := strings.ToValidUTF8(q.Name[:min(len(q.Name), nameBytesMax)], "")
	switch {
	case q.Role == meta.RoleDelayed:
		return "the backlog of delayed exchange '" + name + "'"
	case q.Role == meta.RoleRecentHistory:
		return "the history of exchange '" + name + "'"
	case q.IsStream():
		return "stream '" + name + "'"
	}
	return "queue '" + name + "'"
}

// Handover is the way of a dead letter or a delayed message to one of its destinations.
type Handover struct {
	From, To mq.QueueID
	// Multiplies is set if the message has further destinations.
	Multiplies bool
}

// Delays reports whether a handover must wait at its source. It takes no lock.
func (t *Table) Delays(h Handover) bool {
	b := t.blocked.Load()
	if b == nil {
		return false
	}

	// A message that only changes its queue adds nothing to its vhost. It must go on, or delayed messages could hold a
	// vhost at its quota for good.
	if h.Multiplies && b.isAtQuota(t.view(), h.To) {
		return true
	}

	// Two blocked queues, such as a work queue and its retry queue, can consist of nothing but messages for each other.
	// So can one that is full of scheduled messages. No consumer could end that wait.
	destination, isBlocked := b.onShortDisk[h.To]
	mayDeadlock := destination.OnlyHandovers && b.isOnShortDisk(h.From) || h.From == h.To && !h.Multiplies
	return isBlocked && !mayDeadlock
}
