package vfs

import (
	"bytes"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"testing"
)

var unlinkContent = bytes.Repeat([]byte("warren"), 1000)

// newUnlinkDir returns a directory with files of those names.
func newUnlinkDir(t *testing.T, names ...string) string {
	dir := filepath.Join(t.TempDir(), "dir")
	if !unlinksOpenFiles(filepath.Dir(dir)) {
		t.Skip("the temporary directory is not on a local disk")
	}

	err := os.Mkdir(dir, 0o700)
	for _, name := range names {
		err = errors.Join(err, os.WriteFile(filepath.Join(dir, name), unlinkContent, 0o600))
	}
	if err != nil {
		t.Fatal(err)
	}
	return dir
}

func mustUnlink(t *testing.T, name string, countMax int) []Unlinked {
	files, err := UnlinkerOf(OS{}).Unlink(name, 100, countMax)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := os.Lstat(name); !errors.Is(err, fs.ErrNotExist) {
		t.Fatalf("Lstat after Unlink = %v", err)
	}

	for _, f := range files {
		t.Cleanup(f.Close)
	}
	return files
}

func TestUnlinkKeepsOnlyLargeFilesWithOneName(t *testing.T) {
	dir := newUnlinkDir(t, "large", "linked")
	outside := filepath.Join(filepath.Dir(dir), "outside")
	err := errors.Join(
		os.WriteFile(filepath.Join(dir, "small"), []byte("x"), 0o600),
		os.Link(filepath.Join(dir, "linked"), outside),
		os.WriteFile(outside+"-target", unlinkContent, 0o600),
		os.Symlink(outside+"-target", filepath.Join(dir, "symlink")),
	)
	if err != nil {
		t.Fatal(err)
	}

	files := mustUnlink(t, dir, 10)
	if len(files) != 1 {
		t.Fatalf("Unlink kept %d files, want 1", len(files))
	}
	if err := files[0].Truncate(10); err != nil || files[0].Size() != 10 {
		t.Errorf("Truncate = %v, and left %d bytes", err, files[0].Size())
	}
}

func TestUnlinkKeepsAtMostCountMax(t *testing.T) {
	if files := mustUnlink(t, newUnlinkDir(t, "a", "b", "c"), 2); len(files) != 2 {
		t.Errorf("Unlink kept %d files, want 2", len(files))
	}
}

func TestRemovedFileStaysWholeForItsReader(t *testing.T) {
	name := filepath.Join(newUnlinkDir(t, "a"), "a")
	reader, err := os.Open(name)
	if err != nil {
		t.Fatal(err)
	}
	defer reader.Close()

	truncateErr := mustUnlink(t, name, 1)[0].Truncate(0)
	if got, err := io.ReadAll(reader); err != nil || !bytes.Equal(got, unlinkContent) {
		t.Errorf("read %d bytes, %v; Truncate = %v", len(got), err, truncateErr)
	}
}

func TestFileThatGotAnotherNameIsNotTruncated(t *testing.T) {
	name := filepath.Join(newUnlinkDir(t, "a"), "a")
	f := openIfLastName(name, 100)
	defer f.Close()
	if err := errors.Join(os.Link(name, name+"2"), os.Remove(name)); err != nil {
		t.Fatal(err)
	}

	if err := f.Truncate(0); !errors.Is(err, errStillLinked) {
		t.Errorf("Truncate = %v, want errStillLinked", err)
	}
}

func TestLongWriteIsWhole(t *testing.T) {
	f, err := OS{}.Create(filepath.Join(t.TempDir(), "a"))
	if err != nil {
		t.Fatal(err)
	}
	want := bytes.Repeat(unlinkContent, 200)
	if n, err := f.WriteAt(want, 7); n != len(want) || err != nil {
		t.Fatalf("WriteAt = %d, %v", n, err)
	}

	got := make([]byte, len(want))
	if _, err := f.ReadAt(got, 7); err != nil || !bytes.Equal(got, want) {
		t.Errorf("ReadAt = %v, or the data differs", err)
	}

	f.Close()
	if _, err := f.WriteAt(want, 0); !errors.Is(err, fs.ErrClosed) {
		t.Errorf("WriteAt after Close = %v", err)
	}
}

func TestWrapperOfOSKeepsItsRemove(t *testing.T) {
	type wrapper struct{ OS }
	if UnlinkerOf(wrapper{}) != nil {
		t.Error("the wrapper has inherited an Unlinker, which would bypass its Remove")
	}
}
