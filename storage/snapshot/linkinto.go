package snapshot

import (
	"fmt"
	"path/filepath"
)

// LinkInto durably hard-links a snapshot into dir, the directory of another store on the same file system. It
// copies no data, and the result is unaffected when this store removes the snapshot.
func (s *Store) LinkInto(id, dir string) error {
	r, err := s.LocalOpen(id) // pins the snapshot
	if err != nil {
		return err
	}
	defer r.Close()
	if err := s.linkAll(filepath.Join(s.dir, id), filepath.Join(dir, id)); err != nil {
		return fmt.Errorf("link snapshot %s into %s: %w", id, dir, err)
	}
	return nil
}

func (s *Store) linkAll(from, to string) error {
	names, err := s.fs.List(from)
	if err != nil {
		return err
	}
	tmp := to + tmpSuffix
	if err := s.fs.MkdirAll(tmp); err != nil {
		return err
	}
	for _, name := range names {
		if err := s.fs.Link(filepath.Join(from, name), filepath.Join(tmp, name)); err != nil {
			return err
		}
	}
	if err := s.fs.SyncDir(tmp); err != nil {
		return err
	}
	if err := s.fs.Rename(tmp, to); err != nil {
		return err
	}
	return s.fs.SyncDir(filepath.Dir(to))
}
