package tidy

import "testing"

func TestLevels(t *testing.T) {
	const constants = "package meta\nconst LevelNewest = 30\nconst LevelOldest = 29\nconst LevelStreams = 13"
	check := func(path, condition string) []Violation {
		return Levels(parseFiles(t, "fsm/meta/level.go", constants, path, "package p\nvar _ = "+condition))
	}

	for _, condition := range []string{"v.Level() >= meta.LevelStreams", "s.level() < 29", "13 <= st.Level", "clusterLevel == 1", "v.Level() < meta.LevelOldest"} {
		wantViolations(t, check("broker/a.go", condition), "checks a feature level")
		wantViolations(t, check("broker/legacymoves.go", condition))
		wantViolations(t, check("broker/a_test.go", condition))
	}
	for _, condition := range []string{"v.Level() >= meta.LevelNewest", "v.Level() < 30", "m.Level > 0", "record.Level < slog.LevelWarn", "count < 13"} {
		wantViolations(t, check("broker/a.go", condition))
	}

	wantViolations(t, check("node/level.go", "peer.Level < meta.LevelOldest"))
}
