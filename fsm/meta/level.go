package meta

import (
	"fmt"
	"strconv"
)

// During a rolling upgrade, a cluster has nodes of this build and of the last release. That release cannot read all that
// this build may log or send, and a replica that cannot read its log must stop. Each build therefore has a feature
// level, and the metadata store the cluster's level. The metadata leader raises it once every member has reported
// support, and nothing that the last release cannot read is used before. The level never decreases, because logs may
// already hold such data.
//
// No node serves below LevelOldest, so no code checks for a lower level. legacylevel.go migrates older data.

// LevelNewest is the level of this build. All work that follows the last release shares it.
const LevelNewest = 30

// The levels from which a feature may be used.
const (
	levelOwnPolicyKeys  = 30 // Warren's own policy keys neither displace others nor are displaced
	levelGivenUp        = 30 // the trash keeps what the broker gives up, and is on unless it was turned off
	levelUsedNames      = 30 // the names of deleted users are recorded; an older standby could not copy that
	levelAllCompared    = 30 // a redeclaration compares each argument that has an effect
	LevelUnloggedNames  = 30 // an unlogged queue may have a generated name with any prefix
	LevelSequences      = 30 // the log has the operation Sequence
	LevelConditions     = 30 // the log has the operation IfVersion
	LevelSessionIDs     = 30 // the sessions of the web UI have IDs, by which a logout ends them
	LevelUndoneFirst    = 30 // messages have the flag queue.Undone
	LevelWorkedQuota    = 30 // leaders name the backlogs of a vhost at its quota
	LevelExactAcks      = 30 // queues keep the exact times of acknowledgements
	LevelCheckedRestore = 30 // leaders tell a restore what their queues have
	LevelRoom           = 30 // nodes tell each other how much room their disks have
	LevelSchedules      = 30 // queues store scheduled messages
	LevelByHeader       = 30 // leaders select and count messages by a header, and replay a selection
	LevelManyQueues     = 30 // restores and searches work on many queues at once
	LevelProgress       = 30 // homes tell leaders that a job is still running
)

// LevelOldest is the level of the last release, and the lowest at which this build serves.
const LevelOldest = 29

// LastRelease is the only other version that can share a running cluster with this build.
const LastRelease = "994c2204"

// UpgradeAdvice ends each refusal of an older peer.
const UpgradeAdvice = "upgrade to " + LastRelease + " first and let the feature level rise (release_feature_level ends a hold), or stop all nodes and then start this version on each"

// LevelSetting is the setting that holds the cluster's level. Builds of all levels can read it.
const LevelSetting = "feature_level"

// SetLevel returns the operation that sets the cluster's level.
func SetLevel(level int) Op { return SettingPut{Name: LevelSetting, Value: strconv.Itoa(level)} }

// CheckLevel returns an error if the cluster's level is above buildLevel, the highest level that a build
// supports.
func CheckLevel(clusterLevel, buildLevel int) error {
	if clusterLevel <= buildLevel {
		return nil
	}
	return fmt.Errorf("the cluster uses feature level %d, but this version supports only level %d: run a newer version of Warren", clusterLevel, buildLevel)
}

// enableFeatures follows each rise of the level.
func (s *State) enableFeatures(oldLevel int) {
	if oldLevel < levelOwnPolicyKeys && s.level() >= levelOwnPolicyKeys {
		s.applyDisplacedPolicies()
	}
}

// Level returns the cluster's feature level.
func (v *View) Level() int { return max(v.level, 1) }

// level returns the cluster's feature level at the entry being applied.
func (s *State) level() int {
	if setting, ok := s.settings.get([]byte(LevelSetting)); ok {
		return parseLevel(setting.Value)
	}
	return 1
}

func parseLevel(s string) int {
	n, err := strconv.Atoi(s)
	if err != nil || n < 1 {
		return 1
	}
	return n
}
