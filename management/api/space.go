package api

import (
	"cmp"
	"slices"

	"warren/fsm/meta"
	"warren/mq"
)

// LargestMax is how many queues and how many vhosts a Space lists.
const LargestMax = 5

// Space says whose messages take the space of a cluster, and how long the rest lasts. Sizes are those of the messages
// as they are stored, with their properties, and count one replica.
type Space struct {
	Queues []QueueSpace `json:"queues"` // the largest first
	VHosts []VHostSpace `json:"vhosts"` // the largest first
	// Disks has the nodes that responded, beginning with the one whose space ends first. It is nil for a user who may not
	// see nodes.
	Disks []DiskOutlook `json:"disks,omitempty"`
}

// QueueSpace is the size of a queue's messages.
type QueueSpace struct {
	VHost string    `json:"vhost"`
	Name  string    `json:"name"`
	Kind  SpaceKind `json:"kind"`
	Bytes int64     `json:"bytes"`
}

// SpaceKind is the kind of a QueueSpace.
type SpaceKind string

// The kinds. Later versions may add others.
const (
	SpaceQueue     SpaceKind = "queue"
	SpaceTransient SpaceKind = "transient"
	SpaceStream    SpaceKind = "stream"
	SpaceDelayed   SpaceKind = "delayed"  // the name is that of an exchange
	SpaceInternal  SpaceKind = "internal" // such as MQTT's retained messages
)

// VHostSpace is the size of the messages in all queues of a vhost.
type VHostSpace struct {
	Name     string `json:"name"`
	Bytes    int64  `json:"bytes"`
	MaxBytes *int64 `json:"max_bytes,omitempty"` // its quota
}

// DiskOutlook relates the messages of a node to its free disk space.
type DiskOutlook struct {
	Node          string `json:"node"`
	StoredBytes   int64  `json:"stored_bytes"`   // in all replicas on the node, without KeptBytes
	HeadroomBytes int64  `json:"headroom_bytes"` // the free space above the limit of the disk alarm
	// KeptBytes is the size of the trash and of kept acknowledged messages, which give way to others. A standby cannot
	// erase them, and counts them in StoredBytes.
	KeptBytes int64 `json:"kept_bytes,omitempty"`
	// LogBytes is the size of the Raft log, and ReservedBytes the part of the headroom that moves of queues are about to take.
	LogBytes      int64 `json:"log_bytes,omitempty"`
	ReservedBytes int64 `json:"reserved_bytes,omitempty"`
	// Growth is the change of StoredBytes per second, during the last minute.
	Growth int64 `json:"growth_bytes_per_second"`
	// SecondsLeft is how long RoomBytes lasts at that Growth. It is nil if that is longer than a year.
	SecondsLeft *int64 `json:"seconds_left,omitempty"`
}

// RoomBytes returns the space that is left for messages once the kept ones have given way. It is 0 during an alarm.
func (d DiskOutlook) RoomBytes() int64 {
	if d.HeadroomBytes == 0 {
		return 0
	}
	return d.HeadroomBytes + d.KeptBytes
}

// NodeSpace is a node's report about the queues of some vhosts.
type NodeSpace struct {
	NodeID string       `json:"node_id"`
	Disk   DiskOutlook  `json:"disk"`
	Queues []QueueSpace `json:"queues"` // the largest of which it has a replica, in that order
	// HeldBytes sums all its replicas by vhost. LedBytes sums those that it leads, so the nodes add up to the cluster.
	HeldBytes map[string]int64 `json:"held"`
	LedBytes  map[string]int64 `json:"led"`
}

// Blocking is what makes publishes to single queues wait, as one node knows it for the whole cluster.
type Blocking struct {
	OnShortDisk []mq.QueueID // the queues that are blocked because a disk is short of space
	Quotas      []Quota      // by vhost
}

// Quota is a vhost's limit max-bytes, and its use.
type Quota struct {
	VHost               string
	MaxBytes, UsedBytes int64
	Reached             bool
}

// BlockCause is why publishes to a queue wait, or "".
type BlockCause string

// The causes.
const (
	BlockedByDisk  BlockCause = "disk"
	BlockedByQuota BlockCause = "quota"
)

// MergeSpace combines the reports of nodes.
func MergeSpace(nodes []NodeSpace) Space {
	s, vhosts := Space{Queues: LargestQueues(nodes)}, map[string]int64{}
	s.Queues = s.Queues[:min(len(s.Queues), LargestMax)]
	for _, n := range nodes {
		s.Disks = append(s.Disks, n.Disk)
		for vhost, bytes := range n.LedBytes {
			vhosts[vhost] += bytes
		}
	}

	// A group without a leader is missing from the sums, which no node's share can exceed otherwise.
	for _, n := range nodes {
		for vhost, bytes := range n.HeldBytes {
			vhosts[vhost] = max(vhosts[vhost], bytes)
		}
	}
	s.VHosts = LargestVHosts(vhosts)

	slices.SortFunc(s.Disks, compareOutlooks)
	return s
}

func compareOutlooks(a, b DiskOutlook) int {
	never := new(int64(1 << 62))
	byTime := cmp.Compare(*cmp.Or(a.SecondsLeft, never), *cmp.Or(b.SecondsLeft, never))
	return cmp.Or(byTime, cmp.Compare(a.RoomBytes(), b.RoomBytes()), cmp.Compare(a.Node, b.Node))
}

// LargestQueues returns each queue of the reports once, with its largest replica, and the largest first.
func LargestQueues(nodes []NodeSpace) []QueueSpace {
	queues := []QueueSpace{}
	for _, n := range nodes {
		queues = append(queues, n.Queues...)
	}
	slices.SortFunc(queues, func(a, b QueueSpace) int {
		return cmp.Or(cmp.Compare(b.Bytes, a.Bytes), cmp.Compare(a.VHost, b.VHost), cmp.Compare(a.Name, b.Name))
	})

	seen := map[QueueSpace]bool{}
	return slices.DeleteFunc(queues, func(q QueueSpace) bool {
		q.Bytes = 0
		isRepeated := seen[q]
		seen[q] = true
		return isRepeated
	})
}

// LargestVHosts returns the LargestMax vhosts with the most bytes, the largest first.
func LargestVHosts(bytes map[string]int64) []VHostSpace {
	vhosts := []VHostSpace{}
	for name, n := range bytes {
		vhosts = append(vhosts, VHostSpace{Name: name, Bytes: n})
	}
	slices.SortFunc(vhosts, func(a, b VHostSpace) int { return cmp.Or(cmp.Compare(b.Bytes, a.Bytes), cmp.Compare(a.Name, b.Name)) })
	return vhosts[:min(len(vhosts), LargestMax)]
}

// SpaceKindOf returns the kind of a queue.
func SpaceKindOf(q *meta.Queue) SpaceKind {
	_, isTransient := q.Group.Local()
	switch {
	case q.Role == meta.RoleDelayed:
		return SpaceDelayed
	case q.Role != meta.ClientQueue:
		return SpaceInternal
	case q.IsStream():
		return SpaceStream
	case isTransient:
		return SpaceTransient
	}
	return SpaceQueue
}
