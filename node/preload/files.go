// Package preload loads a cluster's configured initial contents: the default user and vhost, and the
// definitions files, which it can also check without a cluster. It does not decide when a node loads them.
package preload

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"warren/fsm/meta"
	"warren/management/definitions"
	"warren/mq/queuearg"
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

// requiredLevel returns the feature level below which an import may skip or refuse parts of the files.
func (all Files) requiredLevel() int {
	contains := func(text string) bool {
		return slices.ContainsFunc(all, func(f File) bool { return bytes.Contains(f.Content, []byte(text)) })
	}
	switch {
	case contains(definitions.FormerField):
		return meta.LevelQueueChanges
	case contains(`max-delivery-rate"`):
		return meta.LevelDeliveryRate
	case contains(`"paused"`):
		return meta.LevelPause
	case contains(queuearg.GroupHeader):
		return meta.LevelKeyOrder
	case contains(queuearg.AtomicTransactions):
		return meta.LevelAtomicTransactions
	case contains(`"stream`), contains(`"max-age"`), contains(`"initial-cluster-size"`):
		return meta.LevelStreams
	case contains(`"shovel"`), contains(`"federation-upstream`):
		return meta.LevelLinks
	}
	return 0
}
