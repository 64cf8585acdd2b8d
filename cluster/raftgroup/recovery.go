package raftgroup

import (
	"errors"
	"fmt"
	"log/slog"
	"os"

	"github.com/hashicorp/raft"
)

// ReplicaState describes a replica on a stopped node.
type ReplicaState struct {
	Group     uint64   `json:"group"`
	Term      uint64   `json:"term"` // the node's current term
	LastTerm  uint64   `json:"last_term"`
	LastIndex uint64   `json:"last_index"` // of the newest entry
	Voters    []string `json:"voters"`     // in the replica's latest configuration
	// Unfit is the reason why a recovery cannot use the replica, or "" if it can.
	Unfit string `json:"unfit,omitempty"`
}

// Inspect reads the state of a closed replica.
func (f Folder) Inspect(env Environment, gid uint64, meta bool, log *slog.Logger) (ReplicaState, error) {
	s := ReplicaState{Group: gid}
	marker, err := readRebuildMarker(f.Dir(gid))
	if err != nil {
		return s, err
	}
	if marker.step != stepNone {
		s.Unfit = "the replica is incomplete: " + marker.reason
		return s, nil
	}
	stores, err := openStores(env, gid, meta, log)
	if err = wrapDamaged(err); errors.Is(err, ErrDamaged) {
		s.Unfit = err.Error()
		return s, nil
	}
	if err != nil {
		return s, err
	}
	err = s.read(stores)
	return s, errors.Join(err, stores.close())
}

func (s *ReplicaState) read(stores *groupStores) (err error) {
	if s.LastIndex, s.LastTerm, err = stores.lastEntry(); err != nil {
		return err
	}
	if s.Term, err = stores.stable.GetUint64(keyCurrentTerm); err != nil {
		s.Unfit = "the replica's term cannot be read: " + err.Error()
		return nil
	}
	c, snapshotIndex, err := stores.snapshotBase()
	if err != nil {
		return err
	}
	err = stores.forEachAfter(snapshotIndex, func(l *raft.Log) error {
		if l.Type == raft.LogConfiguration {
			c = raft.DecodeConfiguration(l.Data)
		}
		return nil
	})
	for _, m := range c.Servers {
		if m.Suffrage == raft.Voter {
			s.Voters = append(s.Voters, string(m.ID))
		}
	}
	if len(s.Voters) == 0 && s.Unfit == "" {
		s.Unfit = "the replica has had no contact with its leader yet"
	}
	return err
}

// snapshotBase returns the configuration and index of the newest snapshot, if there is one.
func (s *groupStores) snapshotBase() (c raft.Configuration, index uint64, err error) {
	list, err := s.snapshots.List()
	if err != nil || len(list) == 0 {
		return c, 0, err
	}
	return list[0].Configuration, list[0].Index, nil
}

// forEachAfter calls fn for each entry after index.
func (s *groupStores) forEachAfter(index uint64, fn func(*raft.Log) error) error {
	last, err := s.log.LastIndex()
	for index++; err == nil && index <= last; index++ {
		var l raft.Log
		if err = s.log.GetLog(index, &l); err == nil {
			err = fn(&l)
		}
	}
	return err
}

// Replay applies all entries of a closed replica to m, committed or not.
func (f Folder) Replay(env Environment, gid uint64, meta bool, m Machine, log *slog.Logger) error {
	stores, err := openStores(env, gid, meta, log)
	if err != nil {
		return err
	}
	return errors.Join(stores.replay(m), stores.close())
}

func (s *groupStores) replay(m Machine) error {
	list, err := s.snapshots.List()
	if err != nil {
		return err
	}
	index := uint64(0)
	if len(list) > 0 {
		index = list[0].Index
		_, r, err := s.snapshots.Open(list[0].ID)
		if err != nil {
			return err
		}
		if err := errors.Join(m.Restore(r), r.Close()); err != nil {
			return err
		}
	}
	return s.forEachAfter(index, func(l *raft.Log) error {
		if l.Type == raft.LogCommand && len(l.Data) > 0 { // skips a leader's initial no-ops
			m.Apply([]Entry{{Index: l.Index, Term: l.Term, Data: l.Data}})
		}
		return nil
	})
}

// ForceSingleMember makes this node the only member of a group whose majority is permanently lost. The
// replica must be closed, and unchanged since the call of Inspect that returned inspected.
//
// The replica's data is untouched: the new configuration is appended as one more entry, which also commits
// any uncommitted entries. term must be newer than any term that a member can have reached, so that no log
// has another entry with that term and index, even if lost nodes return. The other survivors have only older
// entries, and catch up like any lagging replica. The term is stored before the entry, because Raft rejects a
// log that is ahead of its term.
//
// padding is the number of no-op entries to append after the configuration. They prevent the reuse of queue
// ids, which are the indexes of the declaring entries: a queue that only lost nodes knew may have messages in
// another group, and those must not be attributed to a new queue.
func (f Folder) ForceSingleMember(env Environment, inspected ReplicaState, meta bool, term uint64, padding int, log *slog.Logger) error {
	stores, err := openStores(env, inspected.Group, meta, log)
	if err != nil {
		return err
	}
	return errors.Join(stores.forceSingleMember(env.Node, inspected, term, padding), stores.close())
}

func (s *groupStores) forceSingleMember(node string, inspected ReplicaState, term uint64, padding int) error {
	last, lastTerm, err := s.lastEntry()
	if err != nil {
		return err
	}
	if lastTerm == term { // already done
		return nil
	}
	if last != inspected.LastIndex || lastTerm != inspected.LastTerm || term < inspected.Term { // the terms are equal if an earlier call was interrupted
		return fmt.Errorf("group %d has changed: its newest entry is %d of term %d, and was %d of term %d", inspected.Group, last, lastTerm, inspected.LastIndex, inspected.LastTerm)
	}
	end, err := s.log.LastIndex()
	if err == nil && end < last { // the log ends before the newest snapshot, so appending would leave a gap
		err = s.wipeLog()
	}
	if err != nil {
		return err
	}
	if err := s.stable.SetUint64(keyCurrentTerm, term); err != nil {
		return err
	}
	c := raft.Configuration{Servers: []raft.Server{{ID: raft.ServerID(node), Address: raft.ServerAddress(node)}}}
	entries := []*raft.Log{{Index: last + 1, Term: term, Type: raft.LogConfiguration, Data: raft.EncodeConfiguration(c)}}
	for i := range padding {
		entries = append(entries, &raft.Log{Index: last + 2 + uint64(i), Term: term, Type: raft.LogNoop})
	}
	return s.log.StoreLogs(entries)
}

// Recreate resets a replica to an empty group, for when all intact replicas are lost. term must be newer than
// any earlier term of the group, because queues elsewhere reject anything from an earlier term.
func (f Folder) Recreate(env Environment, gid, term uint64, log *slog.Logger) error {
	if env.WAL != nil {
		if _, err := env.WAL.Drop(gid); err != nil {
			return err
		}
	}
	if err := errors.Join(os.RemoveAll(f.Dir(gid)), env.files().Remove(f.Dir(gid))); err != nil {
		return err
	}
	stores, err := openStores(env, gid, false, log)
	if err != nil {
		return err
	}
	return errors.Join(stores.stable.SetUint64(keyCurrentTerm, term), stores.close())
}
