//go:build fixtures

package upgrade

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"testing"
)

const partBytes = 64 << 10 // granularity at which zeros are omitted

// excludedFiles are recreated at each start or belong to the harness. A .spare file is a recycled log file.
var excludedFiles = []string{"ballast", "LOCK", "control.json", "warren.log", "*.spare"}

func isExcluded(name string) bool {
	return slices.ContainsFunc(excludedFiles, func(pattern string) bool { ok, _ := filepath.Match(pattern, name); return ok })
}

func pack(t testing.TB, dir, archive string) {
	t.Helper()
	var buf bytes.Buffer
	gzipWriter, err := gzip.NewWriterLevel(&buf, gzip.BestCompression)
	if err != nil {
		t.Fatal(err)
	}
	w := tar.NewWriter(gzipWriter)
	packedFiles := map[string]os.FileInfo{}
	err = filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		if err != nil || isExcluded(e.Name()) {
			return err
		}
		name, err := filepath.Rel(dir, path)
		if err != nil {
			return err
		}
		if e.IsDir() {
			return w.WriteHeader(&tar.Header{Typeflag: tar.TypeDir, Name: name + "/", Mode: 0o750})
		}
		name = filepath.ToSlash(name)
		info, err := e.Info()
		if err != nil {
			return err
		}
		for other, o := range packedFiles {
			if os.SameFile(info, o) {
				return w.WriteHeader(&tar.Header{Typeflag: tar.TypeLink, Name: name, Linkname: other})
			}
		}
		packedFiles[name] = info
		b, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		return packFile(w, name, b)
	})
	if err := errors.Join(err, w.Close(), gzipWriter.Close()); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(archive, buf.Bytes(), 0o644); err != nil {
		t.Fatal(err)
	}
	t.Logf("%s: %d KiB", archive, buf.Len()>>10)
}

// packFile writes the nonzero parts of a file. The first part is always written.
func packFile(w *tar.Writer, name string, b []byte) error {
	for offset := 0; offset == 0 || offset < len(b); offset += partBytes {
		part := b[offset:min(offset+partBytes, len(b))]
		if offset > 0 && len(bytes.Trim(part, "\x00")) == 0 {
			continue
		}
		h := &tar.Header{Typeflag: tar.TypeReg, Name: name, Mode: 0o600, Size: int64(len(part)), Format: tar.FormatPAX, PAXRecords: map[string]string{
			offsetRecord: strconv.Itoa(offset), sizeRecord: strconv.Itoa(len(b)),
		}}
		if err := w.WriteHeader(h); err != nil {
			return err
		}
		if _, err := w.Write(part); err != nil {
			return err
		}
	}
	return nil
}
