package meta

import (
	"fmt"
	"strconv"

	"warren/mq"
)

// The number of replicas and the nodes' zones are stored as settings, which builds of all levels preserve.
const (
	replicaCountSetting = "replicas"
	zonePrefix          = "zone/"
)

// The numbers of replicas that a cluster can choose between.
const (
	DefaultReplicaCount = 3
	LargeReplicaCount   = 5
)

// ParseReplicaCount parses a number of replicas.
func ParseReplicaCount(text string) (int, error) {
	n, err := strconv.Atoi(text)
	if err != nil || n != DefaultReplicaCount && n != LargeReplicaCount {
		return 0, fmt.Errorf("%q must be %d or %d", text, DefaultReplicaCount, LargeReplicaCount)
	}
	return n, nil
}

// SetReplicaCount returns the operation that sets the number of replicas of every queue group and stream
// group.
func SetReplicaCount(n int) Op { return SettingPut{Name: replicaCountSetting, Value: strconv.Itoa(n)} }

// ReplicaCount returns the number of replicas that each queue group and stream group should have.
func (v *View) ReplicaCount() int {
	if s, ok := v.Setting(replicaCountSetting); ok {
		if n, err := ParseReplicaCount(s); err == nil {
			return n
		}
	}
	return DefaultReplicaCount
}

// SetZone returns the operation that records a node's zone. An empty zone removes the record.
func SetZone(id mq.NodeID, zone string) Op {
	if zone == "" {
		return SettingDelete{Name: zonePrefix + string(id)}
	}
	return SettingPut{Name: zonePrefix + string(id), Value: zone}
}

// Zone returns a node's zone, or "" if it has none.
func (v *View) Zone(id mq.NodeID) string {
	zone, _ := v.Setting(zonePrefix + string(id))
	return zone
}
