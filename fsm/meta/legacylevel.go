package meta

import "strconv"

// This file brings the metadata of older releases to a level at which this build serves, and has the levels that
// decide how their logs replay.

// The levels at which the meaning of stored data changed.
const (
	levelDeletedShovels = 12 // a deleted shovel leaves a DeletedShovel
	levelEvacuation     = 15 // QueueLeave accepts a transient queue
	levelStamps         = 24 // messages have stamps
	levelTrash          = 28 // the trash exists
	levelMadeDurable    = 29 // a relocation can make a transient queue durable
)

const (
	// stampsSinceSetting holds the time at which the cluster reached levelStamps, in milliseconds.
	stampsSinceSetting = "stamps_since_ms"
	// trashWantedSetting makes a cluster that an older release has created turn the trash on at levelTrash.
	trashWantedSetting = "trash_wanted"
)

// NeedsMigration reports whether the metadata are those of an older release, at whose level this build does not serve.
func (v *View) NeedsMigration() bool { return v.Initialized() && v.Level() < LevelOldest }

// Migrate returns the operations that raise the metadata of an older release to a level of this build, or nil if
// they have one. They form one entry, so a crash leaves either all or none of them, and the next leader starts over.
//
// Unlike an ordinary raise, this waits neither for absent members nor for a hold: the data would otherwise stay locked
// away. That is safe if level is the one of the leader's data directory, because a member whose build does not support
// that cannot connect to this node, and its vote counts only once it runs a build that does.
func (c Current) Migrate(level int, nowMs int64) []Op {
	v := c.View()
	if !v.NeedsMigration() {
		return nil
	}

	var ops []Op
	if v.Level() < levelStamps {
		ops = append(ops, SettingPut{Name: stampsSinceSetting, Value: strconv.FormatInt(nowMs, 10)})
	}
	return append(ops, SetLevel(max(level, LevelOldest)))
}

// StampsSinceMs returns the time after which the chunks of streams have stamps. It is 0 if all have.
func (v *View) StampsSinceMs() int64 {
	text, _ := v.Setting(stampsSinceSetting)
	sinceMs, _ := strconv.ParseInt(text, 10, 64)
	return sinceMs
}

func (s *State) recordsDeletedShovels() bool { return s.level() >= levelDeletedShovels }

func (s *State) relocatesTransientQueues() bool { return s.level() >= levelEvacuation }

func (s *State) makesQueuesDurable() bool { return s.level() >= levelMadeDurable }

// startTrashIfWanted follows each change of a setting.
func (s *State) startTrashIfWanted(changed string) {
	if changed != LevelSetting && changed != trashWantedSetting {
		return
	}
	if _, wanted := s.settings.get([]byte(trashWantedSetting)); !wanted || s.level() < levelTrash {
		return
	}

	s.settings.delete([]byte(trashWantedSetting))
	_, isSet := s.settings.get([]byte(TrashRetentionSetting))
	if !isSet && s.site().Role == SitePrimary { // a standby has the retention of its primary
		s.settingPut(SetTrashRetention(DefaultTrashRetentionMs))
	}
}
