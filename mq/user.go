package mq

import (
	"context"
	"slices"
	"time"
)

// User is who has logged in: a client or an operator.
type User struct {
	Name string
	Tags []string
	// Rights say what the user may, where that is for somebody else to say than the
	// cluster's own permissions. Nil stands for those.
	Rights Rights
	// Hash is that of the password, if the user logged in with one that the cluster has. Sessions
	// of operators end with it.
	Hash string
	// Index is the metadata index at which a user of the cluster logged in, 0 if it is unknown.
	Index uint64
	// Relogin repeats an operator's login at a backend outside of the cluster, for work that outlasts
	// the request. It is nil for other users.
	Relogin func(context.Context) (User, error)
}

// Has reports whether the user has a tag.
func (u *User) Has(tag string) bool { return slices.Contains(u.Tags, tag) }

// Rights are what one user may do, as a backend outside of the cluster says. Any goroutine may
// call them. They may block for as long as the backend may take. Nil is a yes, and an error
// the reason for a no, which is for logs and operators.
type Rights interface {
	// Enter is about a vhost.
	Enter(vhost string) error
	// Use is about a queue or an exchange ("amq.default" for the default one), and a
	// permission: configure, write or read.
	Use(vhost, kind, name, permission string) error
	// Route is about a routing key of a topic exchange: write to publish, read to bind.
	Route(vhost, exchange, key, permission string) error
	// Until is when the login ends; zero for never.
	Until() time.Time
}
