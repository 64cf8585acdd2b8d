package groups

import (
	"cmp"
	"context"
	"time"

	"warren/fsm/meta"
	"warren/mq"
)

// unservedAfter is how long a member has to be out of reach before it is noted though it has never
// served clients.
const unservedAfter = 10 * time.Second

// NoteUnserved notes members that were lost before they served clients for the first time, one of a
// cluster's founders for example. They vote, and nobody could tell, remove or replace them if the
// metadata did not know them. It is for one goroutine.
func (k *Keeper) NoteUnserved(ctx context.Context) error {
	for _, m := range k.cluster.Members() {
		k.heard[m.ID] = m
	}
	return k.broker.Metadata().Decide(ctx, k.unserved)
}

func (k *Keeper) unserved(c meta.Current) ([]meta.Op, error) {
	servers, _, err := k.Get(Metadata).Servers()
	if err != nil {
		return nil, err
	}
	v := c.View()
	var ops []meta.Op
	for _, s := range servers {
		id := mq.NodeID(s.ID)
		if v.NodeByID(id) != nil || v.IsForgotten(id) || s.ID == k.cluster.ID() {
			continue
		}
		k.cluster.Meet(s.ID) // or it would never be missed
		if k.cluster.Silence(s.ID) > unservedAfter {
			name := cmp.Or(k.heard[s.ID].Name, s.ID)
			k.slog.Warn("a member was lost before it served clients", "peer", s.ID, "name", name)
			ops = append(ops, meta.NodePut{ID: id, Name: name, Addr: k.heard[s.ID].Addr})
		}
	}
	return ops, nil
}
