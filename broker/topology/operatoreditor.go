package topology

import "warren/mq"

// Editor returns an Editor that acts for a user without a connection, and therefore cannot use exclusive
// queues. An unrestricted Editor has all permissions and can use them.
func (o *Operator) Editor(user mq.User, vhost string, unrestricted bool) *Editor {
	t := New(o.Catalog, o.Queues, o.Placement, Identity{User: user, VHost: vhost, Incarnation: o.Incarnation}, nil) // Conn is 0, which matches no connection
	t.access.unrestricted, t.ignoreExclusive = unrestricted, unrestricted
	t.afterRulesChange = o.AfterPolicyChange
	return t
}
