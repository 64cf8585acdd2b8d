package snapshot

import (
	"path/filepath"
	"strings"

	"github.com/hashicorp/raft"
)

const (
	fileNameMax = 100 // bytes
	fileIDMax   = 100
)

// File is a file linked into a snapshot. Only its first Bytes bytes belong to the snapshot; more may have
// been appended.
type File struct {
	Name  string // within the snapshot's directory
	Bytes int64
	// ID is equal for two files only if the shorter, up to Bytes, is a prefix of the other.
	ID string
}

// valid reports whether f may be part of a snapshot. Its name must not escape the directory.
func (f *File) valid() bool {
	return f.Name != "" && len(f.Name) <= fileNameMax && f.Name == filepath.Base(f.Name) &&
		!strings.HasPrefix(f.Name, ".") && !strings.ContainsAny(f.Name, "/\\") &&
		f.Name != stateFile && f.Name != metaFile &&
		f.ID != "" && len(f.ID) <= fileIDMax && f.Bytes > 0
}

// metadata is the content of meta.json. Snapshots of older versions have no Files.
type metadata struct {
	raft.SnapshotMeta
	Files []File `json:",omitempty"`
	// Generation orders the snapshots of one entry. They hold the same state, but a later one may link smaller
	// files. Older versions ignore it, and may safely use any of them.
	Generation uint64 `json:",omitempty"`
}
