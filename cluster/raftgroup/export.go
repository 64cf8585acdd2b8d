package raftgroup

import (
	"errors"
	"os"
	"path/filepath"

	"github.com/hashicorp/raft"
)

// exportBytes is the size of the batches that Export writes.
const exportBytes = 4 << 20

// Export writes a copy of this replica into another folder on the same file system, replacing any earlier
// copy. The copy consists of hard links to the files of the newest snapshot, and a log.bolt with the later
// entries. The replica may be in use. The term is written last, so that Inspect reports a copy that a crash
// interrupted as unusable.
func (g *Group) Export(to Folder) (err error) {
	g.history.exportMu.RLock()
	defer g.history.exportMu.RUnlock()
	env := g.env
	env.Folder, env.WAL, env.CacheMax = to, nil, -1
	remove := func() error { return errors.Join(os.RemoveAll(to.Dir(g.gid)), env.files().Remove(to.Dir(g.gid))) }
	if err := remove(); err != nil {
		return err
	}
	stores, err := openStores(env, g.gid, g.opts.Meta, g.log)
	if err == nil {
		err = errors.Join(g.stores.copyTo(stores, filepath.Join(to.Dir(g.gid), snapshotsDir)), stores.close())
	}
	if err != nil {
		return errors.Join(err, remove())
	}
	return nil
}

func (s *groupStores) copyTo(to *groupStores, snapshots string) error {
	list, err := s.snapshots.List()
	if err != nil {
		return err
	}
	base := uint64(0)
	if len(list) > 0 {
		base = list[0].Index
		if err := s.snapshots.LinkInto(list[0].ID, snapshots); err != nil {
			return err
		}
	}
	var batch []*raft.Log
	bytes := 0
	err = s.forEachAfter(base, func(l *raft.Log) error {
		batch, bytes = append(batch, l), bytes+len(l.Data)+exportBytes/1024 // the per-entry overhead also limits the number of entries in a batch
		if bytes < exportBytes {
			return nil
		}
		full := batch
		batch, bytes = nil, 0
		return to.log.StoreLogs(full)
	})
	if err == nil && len(batch) > 0 {
		err = to.log.StoreLogs(batch)
	}
	if err != nil {
		return err
	}
	term, err := s.stable.GetUint64(keyCurrentTerm)
	if err != nil {
		return err
	}
	return to.stable.SetUint64(keyCurrentTerm, term)
}
