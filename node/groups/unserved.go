package groups

import (
	"cmp"
	"context"
	"time"

	"warren/fsm/meta"
	"warren/mq"
)

// registerUnreachableAfter is how long a member has to be out of reach before it is noted though it has never
// served clients.
const registerUnreachableAfter = 10 * time.Second

// NoteUnserved notes members that were lost before they served clients for the first time, one of a
// cluster's founders for example. They vote, and operators could not see, remove or replace them if the
// metadata did not know them. It is for one goroutine.
func (ms *Members) NoteUnserved(ctx context.Context) error {
	for _, m := range ms.cluster.Members() {
		ms.gossiped[m.ID] = m
	}
	return ms.broker.Metadata().Decide(ctx, ms.registerUnreachableOps)
}

func (ms *Members) registerUnreachableOps(c meta.Current) ([]meta.Op, error) {
	servers, _, err := ms.replicas.Get(Metadata).Servers()
	if err != nil {
		return nil, err
	}
	v := c.View()
	var ops []meta.Op
	for _, s := range servers {
		id := mq.NodeID(s.ID)
		if v.NodeByID(id) != nil || v.IsForgotten(id) || s.ID == ms.cluster.ID() {
			continue
		}
		_ = ms.cluster.Meet(s.ID) // or it would never be missed; the next call repeats a failed save
		if ms.cluster.Silence(s.ID) > registerUnreachableAfter {
			name := cmp.Or(ms.gossiped[s.ID].Name, s.ID)
			ms.slog.Warn("a member became unreachable before it finished its first start", "peer", s.ID, "name", name)
			ops = append(ops, meta.NodePut{ID: id, Name: name, Addr: ms.gossiped[s.ID].Addr})
		}
	}
	return ops, nil
}
