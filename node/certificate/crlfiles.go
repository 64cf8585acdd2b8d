package certificate

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"

	"warren/internal/textfile"
)

const crlBytesMax = 8 << 20

// crlFileName matches the files that are read in a directory. The suffix .rN is that of "openssl rehash".
var crlFileName = regexp.MustCompile(`(?i)^[^.].*\.(crl|pem|der|r[0-9]+)$`)

// crlFile is the content of a file of revocation lists.
type crlFile struct {
	digest [sha256.Size]byte
	lists  []*crl
	err    error // why some or all lists are unreadable
}

// readCRLFiles reads some files or directories, and continues after errors. It reuses the unchanged files in old.
func readCRLFiles(paths []string, old map[string]crlFile) (map[string]crlFile, error) {
	files := map[string]crlFile{}
	var errs []error
	for _, path := range paths {
		names, err := listCRLFiles(path)
		errs = append(errs, err)
		for _, name := range names {
			files[name] = readCRLFile(name, old[name])
			errs = append(errs, files[name].err)
		}
	}
	return files, errors.Join(errs...)
}

func readCRLFile(name string, old crlFile) crlFile {
	data, err := textfile.Read(name, crlBytesMax)
	if err != nil {
		return crlFile{err: fmt.Errorf("read %w", err)}
	}
	f := crlFile{digest: sha256.Sum256(data)}
	if f.digest == old.digest {
		return old
	}
	f.lists, f.err = parseCRLs(name, data)
	return f
}

func listCRLFiles(path string) (names []string, err error) {
	info, err := os.Stat(path)
	if err != nil {
		return nil, err
	}
	if !info.IsDir() {
		return []string{path}, nil
	}
	entries, err := os.ReadDir(path)
	for _, entry := range entries {
		if crlFileName.MatchString(entry.Name()) {
			names = append(names, filepath.Join(path, entry.Name()))
		}
	}
	return names, err
}
