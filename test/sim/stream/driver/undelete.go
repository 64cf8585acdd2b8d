package driver

import (
	"errors"
	"net/http"
	"net/url"
	"slices"

	"warren/amqp/wire"
	"warren/test/sim/remote"
	"warren/test/sim/stream/model"
	"warren/test/sim/stream/ops"
)

const trashPath = "/api/warren/trash"

// The kinds of a stream's entries in the trash.
const deletedQueue, trimmedByPolicy = "deleted_queue", "policy"

type trashEntry struct {
	ID, Kind, Name string
	Messages       int
	Undoing        bool
}

// undelete deletes the stream, and undoes that. The stream must then be the same, so this is no model.Break.
func (p *program) undelete(s ops.Step) error {
	var mayBeMissing bool
	p.withHistory(func(*model.History) { mayBeMissing = p.mayBeMissingSince != model.Never })
	if mayBeMissing {
		return nil
	}

	earlier, err := p.listDeletions(s.Node)
	if err != nil {
		return err
	}

	absence := new(p.beginSpan())
	p.withHistory(func(h *model.History) { h.Absences = append(h.Absences, absence) })
	err = p.deleteAndUndo(s, earlier)

	p.withHistory(func(*model.History) {
		if err == nil {
			absence.To = p.Now()
		} else {
			p.mayBeMissingSince = min(p.mayBeMissingSince, absence.From)
		}
	})
	return err
}

// deleteAndUndo repeats the undo until the trash has only the earlier deletions.
func (p *program) deleteAndUndo(s ops.Step, earlier []string) error {
	if err := p.deleteStream(s.Node, s.Route); err != nil {
		return err // it could still take effect after an undo
	}

	err := pollUntilSuccess(func() error {
		s.Node++
		ids, err := p.listDeletions(s.Node)
		for _, id := range ids {
			if !slices.Contains(earlier, id) {
				return remote.Request(p.cluster, s.Node, http.MethodPost, trashPath+"/"+id+"/undo", object{"force": true}, nil)
			}
		}
		return err
	})

	// The entry may also have given way on a short disk.
	return errors.Join(err, remote.CallOnce(p.cluster, s.Node, p.vhost, wire.QueueDeclare{Queue: streamName, Passive: true}))
}

// listDeletions returns the IDs of the stream's deletions in the trash.
func (p *program) listDeletions(node int) (ids []string, err error) {
	entries, err := p.listTrash(node)
	for _, e := range entries {
		if e.Kind == deletedQueue && e.Name == streamName {
			ids = append(ids, e.ID)
		}
	}
	return ids, err
}

func (p *program) listTrash(node int) ([]trashEntry, error) {
	var listing struct{ Entries []trashEntry }
	err := remote.Request(p.cluster, node, http.MethodGet, trashPath+"?vhost="+url.QueryEscape(p.vhost), nil, &listing)
	return listing.Entries, err
}
