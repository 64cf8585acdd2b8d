package snapshot

import (
	"errors"
	"io/fs"
	"path/filepath"
)

// A snapshot that a peer sent is on disk and in the list before anybody has
// tried to restore it. Until that is done nothing depends on it: the state, and
// the log behind the snapshot before, are what they were.

// markUnrestored notes that a snapshot of a peer's is about to be in the list. One before
// it that was not restored goes: there is one at most that nothing depends on.
func (s *Store) markUnrestored(id string) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	err := s.discardUnrestoredLocked()
	if err == nil {
		s.unrestored = id
	}
	return err
}

// Restored says that the state is that of the newest snapshot that a peer sent.
func (s *Store) Restored() {
	s.mu.Lock()
	s.unrestored = ""
	s.mu.Unlock()
}

// Discard removes the newest snapshot that a peer sent unless it was restored,
// also if it was set aside: no later start is to miss what it stood for. With
// sound what was gathered for it is good for the next try; else that gets all of
// it anew.
func (s *Store) Discard(keepStaged bool) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.offered != nil && !keepStaged {
		s.offered.receiver.corrupt = true
	}
	return s.discardUnrestoredLocked()
}

// discardUnrestoredLocked runs with mu held. That the snapshot has lost its name is durable
// before the first of its files goes, as with discard.
func (s *Store) discardUnrestoredLocked() error {
	if s.unrestored == "" {
		return nil
	}
	path := filepath.Join(s.dir, s.unrestored)
	for _, name := range []string{path, path + damagedSuffix} {
		if err := s.fs.Rename(name, path+tmpSuffix); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	if err := s.fs.SyncDir(s.dir); err != nil {
		return err
	}
	s.unrestored = ""
	return s.fs.Remove(path + tmpSuffix)
}
