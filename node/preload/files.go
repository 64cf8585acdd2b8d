// Package preload loads a cluster's configured initial contents: the default user and vhost, and the
// definitions files, which it can also check without a cluster. It does not decide when a node loads them.
package preload

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"os"
	"path/filepath"

	"warren/management/definitions"
)

// File is a definitions file.
type File struct {
	Path    string
	Content []byte
}

// Files is a list of definitions files, in import order.
type Files []File

// Read reads a file, or the .json files of a directory in the order of their names.
func Read(path string) (Files, error) {
	info, err := os.Stat(path)
	if err != nil {
		return nil, err
	}
	paths := []string{path}
	if info.IsDir() {
		entries, err := os.ReadDir(path)
		if err != nil {
			return nil, err
		}
		paths = nil
		for _, e := range entries {
			if filepath.Ext(e.Name()) == ".json" {
				paths = append(paths, filepath.Join(path, e.Name()))
			}
		}
	}
	var all Files
	for _, path := range paths {
		content, err := os.ReadFile(path)
		if err != nil {
			return nil, err
		}
		all = append(all, File{path, content})
	}
	return all, nil
}

// Digest returns a hash of the files' contents.
func (all Files) Digest() string {
	h := sha256.New()
	for _, f := range all {
		fmt.Fprintf(h, "%d:%s", len(f.Content), f.Content)
	}
	return hex.EncodeToString(h.Sum(nil))
}

// Names returns the user and vhost names in all files.
func (all Files) Names() (sum definitions.Names) {
	for _, f := range all {
		n := definitions.NamesOf(f.Content)
		sum.Defined, sum.Users, sum.VHosts = append(sum.Defined, n.Defined...), append(sum.Users, n.Users...), append(sum.VHosts, n.VHosts...)
	}
	return sum
}
