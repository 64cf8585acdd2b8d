package harness

import (
	"bytes"
	"errors"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"warren/internal/doctest"
)

const (
	// FromEnv overrides the revision to upgrade from.
	FromEnv = "FROM"
	// releasedRevisionFile holds the last released revision, and is updated by `make landed`. It is a file
	// because a clone may have no tags or branches.
	releasedRevisionFile = "test/faults/upgrade/testdata/landed"
)

// BaseRevision returns the revision to upgrade from.
func BaseRevision(t testing.TB) string {
	t.Helper()
	if rev := os.Getenv(FromEnv); rev != "" {
		return rev
	}
	return ReleasedRevision(t)
}

// ReleasedRevision returns the last released revision.
func ReleasedRevision(t testing.TB) string {
	t.Helper()
	b, err := os.ReadFile(filepath.Join(doctest.Root(t), releasedRevisionFile))
	if err != nil {
		t.Fatal(err)
	}
	return strings.TrimSpace(string(b))
}

// RequireRevision ends the test if a revision is missing. It skips the test in a shallow clone or a source
// archive, and fails it in a full clone.
func RequireRevision(t testing.TB, rev string) {
	t.Helper()
	root := doctest.Root(t)
	if _, err := os.Stat(filepath.Join(root, ".git")); errors.Is(err, fs.ErrNotExist) {
		t.Skipf("revision %s is not available outside a Git clone", rev)
	}
	out, err := exec.Command("git", "-C", root, "rev-parse", "--verify", rev+"^{commit}").CombinedOutput()
	if err == nil {
		return
	}
	shallow, shallowErr := exec.Command("git", "-C", root, "rev-parse", "--is-shallow-repository").Output()
	if shallowErr == nil && strings.TrimSpace(string(shallow)) == "true" {
		t.Skipf("revision %s is not in this shallow clone; git fetch --unshallow gets it", rev)
	}
	t.Fatalf("find revision %s: %v\n%s", rev, err, out)
}

// BuildRevision builds a revision of this repository, after applying edits to its Go files, and returns the
// binary's path. A missing revision ends the test, as in RequireRevision.
func BuildRevision(t testing.TB, rev string, edits ...func(string) string) string {
	t.Helper()
	Binary(t) // skips unless long tests are enabled
	RequireRevision(t, rev)
	dir := t.TempDir()
	archive := exec.Command("git", "-C", doctest.Root(t), "archive", rev)
	unpack := exec.Command("tar", "-x", "-C", dir)
	var stderr bytes.Buffer
	archive.Stderr, unpack.Stderr = &stderr, &stderr
	out, err := archive.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	unpack.Stdin = out
	if err := archive.Start(); err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(unpack.Run(), archive.Wait()); err != nil {
		t.Fatalf("extract revision %s: %v\n%s", rev, err, &stderr)
	}
	for _, edit := range edits {
		rewriteGoFiles(t, dir, edit)
	}
	exe := filepath.Join(dir, "warren-"+rev)
	// CI builds the working tree with the same settings, so unchanged packages come from the build cache.
	// -trimpath makes the cache independent of the directory.
	compile := exec.Command("go", "build", "-trimpath", "-ldflags", "-s -w", "-o", exe, "./cmd/warren")
	compile.Dir = dir
	compile.Env = append(compile.Environ(), "CGO_ENABLED=0")
	if out, err := compile.CombinedOutput(); err != nil {
		t.Fatalf("build revision %s: %v\n%s", rev, err, out)
	}
	return exe
}

func rewriteGoFiles(t testing.TB, dir string, edit func(string) string) {
	t.Helper()
	changed := false
	err := filepath.WalkDir(dir, func(path string, _ fs.DirEntry, err error) error {
		if err != nil || filepath.Ext(path) != ".go" {
			return err
		}
		old, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		text := edit(string(old))
		if text == string(old) {
			return nil
		}
		changed = true
		return os.WriteFile(path, []byte(text), 0o644)
	})
	if err == nil && !changed {
		err = errors.New("the edit changed no file")
	}
	if err != nil {
		t.Fatal(err)
	}
}

// BinaryOf builds a revision. It returns an absolute path, which names a finished build, unchanged.
func BinaryOf(t testing.TB, revisionOrPath string) string {
	t.Helper()
	if filepath.IsAbs(revisionOrPath) {
		return revisionOrPath
	}
	return BuildRevision(t, revisionOrPath)
}
