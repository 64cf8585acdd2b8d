package snapshot

import (
	"errors"
	"io/fs"
	"path/filepath"
)

// A snapshot received from a peer is stored and listed before the state machine restores it. Until then it
// can be discarded safely, because the state machine and the log after the previous snapshot are unchanged.

// markUnrestored records that the peer's snapshot id, which is about to be listed, has not been restored yet.
// It removes any earlier unrestored snapshot, so there is at most one.
func (s *Store) markUnrestored(id string) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	err := s.discardUnrestoredLocked()
	if err == nil {
		s.unrestoredID = id
	}
	return err
}

// MarkRestored records that the newest snapshot from a peer has been restored.
func (s *Store) MarkRestored() {
	s.mu.Lock()
	s.unrestoredID = ""
	s.mu.Unlock()
}

// DiscardUnrestored removes the newest snapshot from a peer unless it was restored. It does so even if the
// snapshot is quarantined, so that a restart does not expect its entries. If keepStaged is set, the next
// attempt reuses the received files; otherwise it downloads them again.
func (s *Store) DiscardUnrestored(keepStaged bool) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.offeredSnapshot != nil && !keepStaged {
		s.offeredSnapshot.receiver.corrupt = true
	}
	return s.discardUnrestoredLocked()
}

// discardUnrestoredLocked removes the unrestored snapshot, if any. Like discard, it makes the rename durable
// before it removes any file.
func (s *Store) discardUnrestoredLocked() error {
	if s.unrestoredID == "" {
		return nil
	}
	path := filepath.Join(s.dir, s.unrestoredID)
	for _, name := range []string{path, path + damagedSuffix} {
		if err := s.fs.Rename(name, path+tmpSuffix); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	if err := s.fs.SyncDir(s.dir); err != nil {
		return err
	}
	s.unrestoredID = ""
	return s.fs.Remove(path + tmpSuffix)
}
