package trash

import (
	"warren/fsm/meta"
	"warren/mq"
)

// Pressure is why the broker has erased something before its time.
type Pressure uint8

// The values of Pressure.
const (
	ShortDisk Pressure = iota
	TooManyDeletions
)

// Erasure describes what the broker has erased before its time, at the request of this node.
type Erasure struct {
	Pressure Pressure
	VHost    string
	// VHostVersion identifies the vhost; see meta.View.VHostVersion.
	VHostVersion     uint64
	ObjectType, Name string // a queue, an exchange or a vhost
	Size

	// For ShortDisk. Entry is 0 for acknowledged messages.
	Entry mq.TrashID
	Kind  Kind
	Node  string // whose disk it is; empty for this node

	// For TooManyDeletions.
	Entries int
}

// GaveWay returns how many kept messages this node has had erased for lack of disk space since it started.
func (s *Service) GaveWay() uint64 { return s.gaveWay.Load() }

func (s *Service) noteGaveWay(e Erasure, goal Goal) {
	s.gaveWay.Add(e.Messages)
	e.Node = goal.Node
	s.noteErasure(e)
}

func (s *Service) noteErasure(e Erasure) {
	if s.o.Erased != nil {
		s.o.Erased(e)
	}
}

func describePortion(v *meta.View, p *Portion, erased Size) Erasure {
	e := Erasure{ObjectType: "queue", Size: erased}
	if !p.Selection.IsAcked {
		e.Entry, e.Kind = p.Selection.Entry, kindOfCause[p.Cause]
	}

	if q := v.QueueByID(p.Queue); q != nil {
		e.VHost, e.VHostVersion, e.Name = q.VHost, v.VHostVersion(q.VHost), q.Name
	} else if d := v.DeletionOf(p.Queue); d != nil {
		e.VHost, e.VHostVersion, e.Name = d.VHost, d.VHostVersion, d.Queue(p.Queue).Name
	}
	return e
}

func describeDeletion(d *Entry) Erasure {
	e := Erasure{VHost: d.VHost, VHostVersion: d.deletion.VHostVersion, ObjectType: "queue", Name: d.Name}
	e.Size, e.Entry, e.Kind = d.Size, d.ID, d.Kind

	switch d.Kind {
	case DeletedExchange:
		e.ObjectType = "exchange"
	case DeletedVHost:
		e.ObjectType, e.Name = "vhost", d.VHost
	}
	return e
}

// noteSmallest reports the deletions that the limits on the records have erased, once for each vhost.
func (s *Service) noteSmallest(deletions []*Entry) {
	type vhost struct {
		name    string
		version uint64
	}
	byVHost := map[vhost][]*Entry{}
	for _, d := range deletions {
		key := vhost{d.VHost, d.deletion.VHostVersion}
		byVHost[key] = append(byVHost[key], d)
	}

	for h, erased := range byVHost {
		e := Erasure{Pressure: TooManyDeletions, VHost: h.name, VHostVersion: h.version, ObjectType: "vhost", Name: h.name, Entries: len(erased)}
		for _, d := range erased {
			e.add(d.Size)
			e.add(d.older.Size)
		}
		s.noteErasure(e)
	}
}
