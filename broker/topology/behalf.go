package topology

import "warren/mq"

// Editor returns an Editor for work on a user's behalf that belongs to no connection, so every
// exclusive queue is locked for it. An unrestricted one has all permissions, and no queue is locked.
func (o *Operator) Editor(user mq.User, vhost string, unrestricted bool) *Editor {
	t := New(o.Catalog, o.Queues, o.Placement, Identity{User: user, VHost: vhost, Incarnation: o.Incarnation}, nil) // connections count from 1
	t.access.all, t.ignoreExclusive = unrestricted, unrestricted
	return t
}
