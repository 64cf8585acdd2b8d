package meta

import "testing"

func newLogAtLevel(t *testing.T, level int) *testLog {
	l := newLog(t)
	l.mustApply(SetLevel(level))
	return l
}

func TestMigrationPassesAStoredHold(t *testing.T) {
	l := newLogAtLevel(t, LevelOldest-1)
	l.mustApply(HoldLevel())

	l.apply(Certify(l.state.View()).Migrate(LevelNewest, 1000)...)
	if v := l.state.View(); v.Level() != LevelNewest || v.NeedsMigration() {
		t.Errorf("the level is %d", v.Level())
	}
}

func TestLastReleaseNeedsNoMigration(t *testing.T) {
	l := newLogAtLevel(t, LevelOldest)
	if ops := Certify(l.state.View()).Migrate(LevelNewest, 1000); ops != nil {
		t.Errorf("a level that can be held is raised by %v", ops)
	}
}

func TestMigrationKeepsTheIdentitiesOfStreamMessages(t *testing.T) {
	for level, want := range map[int]int64{1: 1000, levelStamps - 1: 1000, levelStamps: 0} {
		l := newLogAtLevel(t, level)
		l.apply(Certify(l.state.View()).Migrate(LevelNewest, 1000)...)
		if got := l.state.View().StampsSinceMs(); got != want {
			t.Errorf("from level %d, stamps begin at %d, want %d", level, got, want)
		}
	}
}

func TestOlderBootstrapGetsTheTrashAtItsLevel(t *testing.T) {
	wantTrash := SettingPut{Name: trashWantedSetting, Value: "1"}
	l := newLogAtLevel(t, levelTrash-1)
	l.apply(wantTrash)
	if ms := l.state.View().TrashRetentionMs(); ms != 0 {
		t.Fatalf("the retention is %d below its level", ms)
	}

	l.apply(SetLevel(levelTrash))
	if ms := l.state.View().TrashRetentionMs(); ms != DefaultTrashRetentionMs {
		t.Errorf("the retention is %d", ms)
	}

	l.apply(SetTrashRetention(0), wantTrash) // the entry of a bootstrap can be repeated
	if ms := l.state.View().TrashRetentionMs(); ms != 0 {
		t.Errorf("the retention is %d again", ms)
	}
}
