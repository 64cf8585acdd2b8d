package preload

import (
	"cmp"
	"context"
	"slices"

	"warren/fsm/meta"
	"warren/node/settings"
	"warren/node/site"
)

// Bootstrap commits a new cluster's initial metadata, if this node is responsible for that.
func (l *Loader) Bootstrap(ctx context.Context) error {
	return l.Broker.Metadata().Decide(ctx, func(c meta.Current) ([]meta.Op, error) {
		if ok, err := l.Replicas.ShouldInitialize(c); err != nil || !ok {
			return nil, err
		}
		return l.initialOps(c)
	})
}

// initialOps returns the operations that bootstrap a cluster. They form one log entry, so no node sees only
// part of them, and a duplicate of the entry changes nothing.
func (l *Loader) initialOps(current meta.Current) ([]meta.Op, error) {
	c := l.Config()
	layout, layoutOps := l.Replicas.InitialLayout(current, c.GroupCount(), c.Replicas)
	clusterInit := meta.ClusterInit{ClusterID: l.Replicas.ClusterID(), Groups: layout, DefaultVHost: c.DefaultVHost}
	defaults, err := c.VHostDefaults()
	if err != nil {
		return nil, err
	}
	ops, err := defaults.Of(c.DefaultVHost, func(user string) bool { return c.CreatesDefaultUser() && user == c.DefaultUser })
	if err != nil {
		return nil, err
	}
	if kind := c.NewVHosts.QueueType; kind != "" {
		ops = append(ops, meta.VHostPut{Name: c.DefaultVHost, DefaultQueueType: kind})
	}
	if c.CreatesDefaultUser() {
		ops = append(ops, l.defaultUserOps(c, &clusterInit)...)
	} else {
		// ClusterInit always creates a user. It is deleted in the same entry, so that a crash cannot leave it
		// behind. Its name is empty, which is invalid for any other user, so a duplicate of the entry deletes
		// nothing.
		ops = append(ops, meta.UserDelete{Name: clusterInit.DefaultUser})
	}
	for _, op := range ops {
		err = cmp.Or(err, l.Broker.Operator().CheckChange(op))
	}
	if c.Standby.Follow != "" {
		ops = append(ops, site.MarkCreatedAsStandby())
	}
	return slices.Concat(layoutOps, []meta.Op{clusterInit}, ops), err
}

// defaultUserOps sets the default user in clusterInit, and returns the operations that complete the user.
func (l *Loader) defaultUserOps(c *settings.Config, clusterInit *meta.ClusterInit) (ops []meta.Op) {
	clusterInit.DefaultUser = c.DefaultUser
	password, err := c.Passwords.New(c.DefaultPass)
	if err != nil {
		l.Log.Warn("the default user has no password: set one with 'warren ctl change_password'", "user", c.DefaultUser, "reason", err)
	}
	switch password.Algorithm {
	case "", meta.HashSHA256:
		clusterInit.DefaultPass = password.Hash
	default: // ClusterInit cannot express other algorithms
		ops = append(ops, meta.UserPassword{Name: c.DefaultUser, PasswordHash: password.Hash, Algorithm: password.Algorithm})
	}
	perms := c.DefaultPermissions
	return append(ops, meta.UserTags{Name: c.DefaultUser, Tags: c.DefaultUserTags},
		meta.PermissionSet{User: c.DefaultUser, VHost: c.DefaultVHost, Configure: perms.Configure, Write: perms.Write, Read: perms.Read})
}

// WarnOfGuest logs a warning if the user guest can log in from any host with the default password, although
// this node's configuration does not create that user. An earlier configuration, or another initial member,
// may have created it.
func (l *Loader) WarnOfGuest() {
	defaults, c := settings.Default(), l.Config()
	if c.CreatesDefaultUser() && c.DefaultUser == defaults.DefaultUser && c.DefaultPass == defaults.DefaultPass || slices.Contains(c.LoopbackUsers, defaults.DefaultUser) {
		return
	}
	if u := l.Broker.View().User(defaults.DefaultUser); u != nil && u.CheckPassword(defaults.DefaultPass) {
		l.Log.Warn("user guest can log in from any host with the password guest: unless that is intended, run 'warren ctl delete_user guest'")
	}
}
