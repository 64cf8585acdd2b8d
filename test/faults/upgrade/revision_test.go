package upgrade

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"testing"

	"warren/internal/doctest"
	"warren/test/harness"
)

const levelSourceFile = "fsm/meta/level.go"

var levelPattern = regexp.MustCompile(`const LevelNewest = (\d+)`)

// workingTreeLevel returns the highest feature level of the build under test.
func workingTreeLevel(t testing.TB) int {
	t.Helper()
	source, err := os.ReadFile(filepath.Join(doctest.Root(t), levelSourceFile))
	if err != nil {
		t.Fatal(err)
	}
	return parseLevel(t, string(source))
}

// revisionLevel returns the highest feature level of a revision, or 0 if it predates feature levels.
func revisionLevel(t testing.TB, rev string) int {
	t.Helper()
	if !revisionHasPath(t, rev, levelSourceFile) {
		return 0
	}
	return parseLevel(t, git(t, "show", rev+":"+levelSourceFile))
}

// revisionOfLevel returns a revision that has fixtures, and whose highest feature level is level.
func revisionOfLevel(t testing.TB, level int) string {
	t.Helper()
	for _, rev := range fixtureRevisions(t, stoppedFixture) {
		if revisionLevel(t, rev) == level {
			return rev
		}
	}
	t.Fatalf("feature level %d has no fixture; run make fixtures FROM=REV with a revision of that level", level)
	return ""
}

func parseLevel(t testing.TB, source string) int {
	t.Helper()
	match := levelPattern.FindStringSubmatch(source)
	if match == nil {
		t.Fatalf("%s has no match for %v", levelSourceFile, levelPattern)
	}
	level, err := strconv.Atoi(match[1])
	if err != nil {
		t.Fatal(err)
	}
	return level
}

func revisionHasPath(t testing.TB, rev, path string) bool {
	t.Helper()
	harness.RequireRevision(t, rev)
	return git(t, "ls-tree", "--full-tree", rev, path) != ""
}

func git(t testing.TB, args ...string) string {
	t.Helper()
	out, err := exec.Command("git", args...).Output()
	if err != nil {
		t.Fatalf("git %q: %v", args, err)
	}
	return string(out)
}
