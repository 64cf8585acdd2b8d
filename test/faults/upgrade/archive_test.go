package upgrade

import (
	"archive/tar"
	"compress/gzip"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
)

// Data directories are sparse: a log file is preallocated at 64 MiB. An archive therefore stores only the
// nonzero parts of a file, each with its offset and the file's size. Snapshots are hard links to queue files,
// and are stored as links.
const (
	offsetRecord = "WARREN.offset"
	sizeRecord   = "WARREN.size"
)

const archiveExt = ".tar.gz"

// The kinds of fixtures.
const (
	stoppedFixture = "stopped" // a data directory after a graceful stop
	killedFixture  = "killed"  // a data directory after a kill
	backupFixture  = "backup"  // a backup, in backupFile
	standbyFixture = "standby" // the data directory of the killed node's standby, after a kill

	stoppedClusterFixture = "cluster-stopped" // the data directories of three nodes after a graceful stop
	killedClusterFixture  = "cluster-killed"  // the same after kills that left unequal logs
	heldClusterFixture    = "cluster-held"    // the same, after a later build has run at the revision's feature level
)

func fixturePath(rev, kind string) string {
	return filepath.Join("testdata", rev+"."+kind+archiveExt)
}

// fixtureRevisions returns the revisions that have a fixture of a kind.
func fixtureRevisions(t testing.TB, kind string) (revisions []string) {
	t.Helper()
	archives, err := filepath.Glob(fixturePath("*", kind))
	if err != nil || len(archives) == 0 {
		t.Fatalf("no fixtures of the kind %q; create them with make fixtures FROM=REV (%v)", kind, err)
	}
	for _, archive := range archives {
		rev, _, _ := strings.Cut(filepath.Base(archive), ".")
		revisions = append(revisions, rev)
	}
	return revisions
}

func unpack(t testing.TB, archive, dir string) {
	t.Helper()
	f, err := os.Open(archive)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	gzipReader, err := gzip.NewReader(f)
	if err != nil {
		t.Fatal(err)
	}
	r := tar.NewReader(gzipReader)
	for {
		h, err := r.Next()
		if err == io.EOF {
			return
		}
		if err == nil {
			err = unpackPart(r, h, dir)
		}
		if err != nil {
			t.Fatalf("%s: %v", archive, err)
		}
	}
}

func unpackPart(r io.Reader, h *tar.Header, dir string) error {
	path := filepath.Join(dir, filepath.FromSlash(h.Name))
	switch h.Typeflag {
	case tar.TypeDir:
		return os.MkdirAll(path, 0o750)
	case tar.TypeLink:
		return os.Link(filepath.Join(dir, filepath.FromSlash(h.Linkname)), path)
	}
	offset, err := strconv.ParseInt(h.PAXRecords[offsetRecord], 10, 64)
	if err != nil {
		return err
	}
	size, err := strconv.ParseInt(h.PAXRecords[sizeRecord], 10, 64)
	if err != nil {
		return err
	}
	f, err := os.OpenFile(path, os.O_CREATE|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	_, err = io.Copy(io.NewOffsetWriter(f, offset), r)
	return errors.Join(err, f.Truncate(size), f.Close())
}
