package blocking

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"

	"warren/broker/peer"
	"warren/fsm/meta"
	"warren/internal/fields"
	"warren/mq"
)

// A report is sent again when a size in it has changed by 1/resendDivisor.
const resendDivisor = 16

// Room is what a node's disk can take without making a publisher wait. A node that has not reported has room.
type Room struct {
	// CopyBytes is what all copies of messages together may still write.
	CopyBytes int64
	// MessageBytes is the size of the live messages, and of the most that may be kept beside them. It is 0 while the
	// disk has room for what it keeps, so that no estimate makes a primary erase anything for a healthy standby.
	MessageBytes int64
}

// roomReport is immutable. Its reservations end when the connection to their node does.
type roomReport struct {
	Room
	isMeasured   bool
	reservations map[mq.QueueID]reservation // by the queue that is copied
}

// reservation is the space that a copy still needs on the replicas of a group.
type reservation struct {
	group mq.GroupID
	bytes int64
}

func isSimilar(a, b int64) bool { return max(a, b)-min(a, b) <= max(a, b)/resendDivisor }

func (r roomReport) resembles(other roomReport) bool {
	hasSimilarRoom := isSimilar(r.CopyBytes, other.CopyBytes) && isSimilar(r.MessageBytes, other.MessageBytes)
	return hasSimilarRoom && maps.EqualFunc(r.reservations, other.reservations, func(a, b reservation) bool {
		return a.group == b.group && isSimilar(a.bytes, b.bytes)
	})
}

// NoRoomError says that a copy does not fit on a disk.
type NoRoomError struct {
	Node                   string
	NeededBytes, RoomBytes int64
}

// Error implements error.
func (e *NoRoomError) Error() string {
	return fmt.Sprintf("the copy needs %d bytes on the disk of %s, which has room for %d", e.NeededBytes, e.Node, e.RoomBytes)
}

// SetRoom is called after each measurement of this node's disk.
func (t *Table) SetRoom(room Room) {
	t.changeRoom(func(r *roomReport) { r.Room, r.isMeasured = room, true })
}

// Reserve sets the space that the copy of a queue still needs in a group, unless that does not fit. Kept messages give way
// to a reservation, but publishers do not, so the caller repeats it as it writes. The last call is Release.
func (t *Table) Reserve(id mq.QueueID, group mq.GroupID, bytes int64) error {
	if err := t.CheckRoom(id, group, bytes); err != nil {
		return err
	}

	t.changeRoom(func(r *roomReport) {
		reservations := map[mq.QueueID]reservation{}
		maps.Copy(reservations, r.reservations)
		reservations[id] = reservation{group, bytes}
		r.reservations = reservations
	})
	return nil
}

// Release ends the reservation for a queue, if there is one.
func (t *Table) Release(id mq.QueueID) {
	t.changeRoom(func(r *roomReport) {
		r.reservations = maps.Clone(r.reservations)
		delete(r.reservations, id)
	})
}

// CheckRoom returns a *NoRoomError unless each replica of a group has room for a copy of a queue, beside the other copies.
func (t *Table) CheckRoom(id mq.QueueID, group mq.GroupID, bytes int64) error {
	v := t.view()
	g := v.Group(group)
	if g == nil {
		return nil // a transient queue is paged out only while there is room
	}

	t.mu.Lock()
	defer t.mu.Unlock()
	for _, replica := range g.Replicas {
		r, node := t.rooms[replica], v.NodeByID(replica)
		room := max(0, r.CopyBytes-t.reservedLocked(v, replica, id))
		if r.isMeasured && node != nil && bytes > room {
			return &NoRoomError{Node: node.Name, NeededBytes: bytes, RoomBytes: room}
		}
	}
	return nil
}

// IsFreeing reports whether a replica of a group is nearly short of space until it has freed some. A copy must wait for that.
func (t *Table) IsFreeing(group mq.GroupID) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	for node, r := range t.diskReports {
		if r.IsFreeing && hasReplica(t.view(), node, group) {
			return true
		}
	}
	return false
}

// ReservedBytes returns what copies are about to write to this node's disk.
func (t *Table) ReservedBytes() int64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.reservedLocked(t.view(), t.lane.Self(), 0)
}

func (t *Table) reservedLocked(v *meta.View, node mq.NodeID, except mq.QueueID) (bytes int64) {
	for _, report := range t.rooms {
		for id, r := range report.reservations {
			if id != except && hasReplica(v, node, r.group) {
				bytes += r.bytes
			}
		}
	}
	return bytes
}

func hasReplica(v *meta.View, node mq.NodeID, group mq.GroupID) bool {
	g := v.Group(group)
	return g != nil && slices.Contains(g.Replicas, node)
}

// MessageBytesMax returns Room.MessageBytes for the whole cluster, if its messages are spread evenly over its groups.
func (t *Table) MessageBytesMax() (least int64) {
	t.mu.Lock()
	defer t.mu.Unlock()

	for node, r := range t.rooms {
		if share := t.view().ShareOfGroups(node); r.MessageBytes > 0 && share > 0 {
			bytes := int64(min(float64(r.MessageBytes)/share, math.MaxInt64/2))
			least = min(cmp.Or(least, bytes), bytes)
		}
	}
	return least
}

func (t *Table) changeRoom(change func(*roomReport)) {
	t.mu.Lock()
	r := t.rooms[t.lane.Self()]
	change(&r)
	t.rooms[t.lane.Self()] = r

	isDue := t.view().Level() >= meta.LevelRoom && (t.sentRoom == nil || !r.resembles(*t.sentRoom))
	if isDue {
		t.sentRoom = &r
	}
	t.mu.Unlock()

	if isDue {
		t.sendRoom(t.lane.Peers()...)
	}
}

func (t *Table) sendRoom(to ...mq.NodeID) {
	if t.view().Level() >= meta.LevelRoom {
		t.send(t.roomFrameLocked, to...)
	}
}

func (r *roomReport) layout(c *fields.Codec) {
	const bytesMax = 1 << 58 // so that sums cannot overflow

	c.Bool(&r.isMeasured)
	c.UpTo(bytesMax, &r.CopyBytes, &r.MessageBytes)
	c.Map(&r.reservations, func(id *mq.QueueID, reserved *reservation) {
		c.Uint(id)
		c.Uint(&reserved.group)
		c.UpTo(bytesMax, &reserved.bytes)
	})
}

func (t *Table) roomFrameLocked() []byte {
	r := t.rooms[t.lane.Self()]
	return fields.Encode([]byte{peer.FrameRoom}, r.layout)
}

// ReceiveRoom handles a peer.FrameRoom.
func (t *Table) ReceiveRoom(from mq.NodeID, p *fields.Reader) {
	var r roomReport
	if p.Decode(r.layout); p.Err() == nil && from != t.lane.Self() {
		t.mu.Lock()
		defer t.mu.Unlock()
		t.rooms[from] = r
	}
}
