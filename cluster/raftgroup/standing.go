package raftgroup

import (
	"errors"
	"fmt"
	"log/slog"
	"os"

	"github.com/hashicorp/raft"
)

// Standing is how far a replica is on a node that is stopped.
type Standing struct {
	Group     uint64   `json:"group"`
	Term      uint64   `json:"term"` // that the node was in
	LastTerm  uint64   `json:"last_term"`
	LastIndex uint64   `json:"last_index"` // of the newest entry
	Voters    []string `json:"voters"`     // as that replica knows them
	Unfit     string   `json:"unfit,omitempty"`
}

// Standing looks at a replica that is closed.
func (f Folder) Standing(env Environment, gid uint64, meta bool, log *slog.Logger) (Standing, error) {
	s := Standing{Group: gid}
	marker, err := readRebuildMarker(f.Dir(gid))
	if err != nil {
		return s, err
	}
	if marker.step != stepNone {
		s.Unfit = "the replica is incomplete: " + marker.why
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

func (s *Standing) read(from *groupStores) (err error) {
	if s.LastIndex, s.LastTerm, err = from.lastEntry(); err != nil {
		return err
	}
	if s.Term, err = from.stable.GetUint64(keyCurrentTerm); err != nil {
		s.Unfit = "the replica's term cannot be read: " + err.Error()
		return nil
	}
	c, after, err := from.snapshotBase()
	if err != nil {
		return err
	}
	err = from.forEachAfter(after, func(l *raft.Log) error {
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

// snapshotBase is where the log begins: with the members of the newest snapshot, if there is one.
func (s *groupStores) snapshotBase() (c raft.Configuration, index uint64, err error) {
	list, err := s.snapshots.List()
	if err != nil || len(list) == 0 {
		return c, 0, err
	}
	return list[0].Configuration, list[0].Index, nil
}

// forEachAfter goes through the entries after an index.
func (s *groupStores) forEachAfter(index uint64, do func(*raft.Log) error) error {
	last, err := s.log.LastIndex()
	for index++; err == nil && index <= last; index++ {
		var l raft.Log
		if err = s.log.GetLog(index, &l); err == nil {
			err = do(&l)
		}
	}
	return err
}

// Replay has a Machine apply all that a closed replica has, committed or not.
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
		if l.Type == raft.LogCommand && len(l.Data) > 0 { // else it is a leader's first word
			m.Apply([]Entry{{Index: l.Index, Term: l.Term, Data: l.Data}})
		}
		return nil
	})
}

// GoOnAlone has this node be the only member of a group from now on, whose majority is lost for ever. The
// replica is closed, and as Standing has said.
//
// Why this is safe, as far as it can be. Nothing that the replica has is touched: the new members are one
// more entry, and what was not committed before is with it. term is newer than any that a member can have
// been in, so that no log has another entry with that term at that place, whatever comes back. The other
// survivors have older entries only, and follow as any replica does that is behind.
// The term is stored before the entry: Raft takes no log that is ahead of its term.
//
// spare entries follow, which do nothing. Queues are named by the place of the entry that declared them. One that
// only lost nodes have heard of may have messages in another group, which must not find a new queue of its name.
func (f Folder) GoOnAlone(env Environment, was Standing, meta bool, term uint64, padding int, log *slog.Logger) error {
	stores, err := openStores(env, was.Group, meta, log)
	if err != nil {
		return err
	}
	return errors.Join(stores.forceSingleMember(env.Node, was, term, padding), stores.close())
}

func (s *groupStores) forceSingleMember(node string, was Standing, term uint64, padding int) error {
	last, lastTerm, err := s.lastEntry()
	if err != nil {
		return err
	}
	if lastTerm == term { // it was done before
		return nil
	}
	if last != was.LastIndex || lastTerm != was.LastTerm || term < was.Term { // the same: it was cut off here
		return fmt.Errorf("group %d has changed: its newest entry is %d of term %d, and was %d of term %d", was.Group, last, lastTerm, was.LastIndex, was.LastTerm)
	}
	end, err := s.log.LastIndex()
	if err == nil && end < last { // what a newer snapshot has left of it would make a gap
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

// Renew has a replica begin as if the group had never been, in a term that is newer than any of its former
// self: all whole replicas are lost, and queues elsewhere take nothing from an earlier term.
func (f Folder) Renew(env Environment, gid, term uint64, log *slog.Logger) error {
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
