package compacted

import (
	"context"
	"encoding/binary"

	"warren/fsm/queue"
	"warren/internal/fields"
	"warren/mq"
)

// Position returns the position of an Index's entry in a backup. Positions are unique, because a version is the seq
// of a write, and they ascend with the places of the messages on disk.
func Position(e *Entry) mq.Seq {
	if e.Seq() != 0 {
		return e.Seq()
	}
	return mq.Seq(e.Version)
}

// ToStored returns an Index's entry and its content as a message of a backup. The expiry is the due time, and the body:
//
//	uvarint len | key | uvarint len | header | content
func ToStored(e *Entry, content mq.Content) mq.Stored {
	head := fields.AppendString(fields.AppendString(nil, e.Key), e.Header)
	c := append(append(mq.NewContent("", "", nil, len(head)+len(content)), head...), content...)
	return mq.Stored{Seq: Position(e), ExpiryMs: e.DueMs, Content: c}
}

// FromStored reverses ToStored. The entry has no version, and its content aliases m.
func FromStored(m *mq.Stored) (Entry, error) {
	p := fields.Read(m.Content.Body())
	e, ok := Entry{Key: p.Text(), Header: p.Text(), DueMs: m.ExpiryMs}, true
	if p.More() {
		e.Content, ok = mq.ParseContent(p.Rest())
	}
	if !ok || p.Err() != nil || (&Write{Key: e.Key, Header: e.Header}).Check() != nil {
		return Entry{}, mq.Errorf(mq.PreconditionFailed, "the backup is damaged: an entry of its MQTT state is malformed")
	}
	e.ContentBytes = len(e.Content)
	return e, nil
}

// Restored is an entry from a backup.
type Restored struct {
	Entry
	Position mq.Seq
}

// Restore writes entries in the order of their positions, and returns how many it has added. An existing key is newer
// than the backup, and is kept. The queue remembers the last position of each source, so a repeated restore does not
// bring back a key that was deleted since.
func (s *Store) Restore(ctx context.Context, name Name, sourceID uint64, entries []Restored) (added int, _ error) {
	if len(entries) == 0 {
		return 0, nil
	}
	q, err := s.openQueue(ctx, name)
	if err == nil {
		err = s.options.AwaitAlarms(ctx, q.Group)
	}
	if err != nil {
		return 0, err
	}
	writes, windows := make([]Write, len(entries)), make([]queue.Window, len(entries))
	for i, e := range entries {
		writes[i] = Write{Key: e.Key, Header: e.Header, DueMs: e.DueMs, Content: e.Content, Conditional: true}
		windows[i] = queue.Window{ID: sourceID | queue.RestoreWindowBit, Term: uint64(e.Position)}
		binary.BigEndian.PutUint64(windows[i].Key[:], uint64(e.Position))
	}
	outcomes, err := s.writeAll(ctx, q, writes, windows)
	for _, o := range outcomes {
		if o.Status == Applied {
			added++
		}
	}
	return added, err
}
