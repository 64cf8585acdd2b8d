package meta

import (
	"math"
	"strconv"
)

// A hold keeps the feature level from rising, so that the nodes can return to their previous build. An operator
// sets it with a command, or in the configuration of any node. Only the leader's decision to raise the level reads it.

// LevelHoldSetting is levelHeld after the command that holds the level. After a release, it is the level up to which
// the nodes' configuration is overridden.
const LevelHoldSetting = "feature_level_hold"

const levelHeld = "held"

// HoldLevel returns the operation that holds the level.
func HoldLevel() Op { return SettingPut{Name: LevelHoldSetting, Value: levelHeld} }

// ReleaseLevel returns the operation that ends a hold. A configured hold applies again above the given level.
func ReleaseLevel(level int) Op {
	return SettingPut{Name: LevelHoldSetting, Value: strconv.Itoa(level)}
}

// LevelLimit returns the level up to which the cluster may rise. configured says whether any node's configuration
// asks for a hold.
func (v *View) LevelLimit(configured bool) int {
	hold, _ := v.Setting(LevelHoldSetting)
	switch {
	case hold == levelHeld:
		return v.Level()
	case configured:
		return max(v.Level(), parseLevel(hold))
	}
	return math.MaxInt
}
