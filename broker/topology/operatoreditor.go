package topology

import "warren/mq"

// Editor returns an Editor that acts for a user without a connection, so all exclusive queues are locked to
// it. An unrestricted Editor has all permissions and ignores those locks.
func (o *Operator) Editor(user mq.User, vhost string, unrestricted bool) *Editor {
	t := New(o.Catalog, o.Queues, o.Placement, Identity{User: user, VHost: vhost, Incarnation: o.Incarnation}, nil) // connection numbers start at 1
	t.access.all, t.ignoreExclusive = unrestricted, unrestricted
	return t
}
