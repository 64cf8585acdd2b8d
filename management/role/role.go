// Package role says what operators may do by their tags: RabbitMQ's four, and two that narrow
// them down. It does not know requests or commands.
package role

import (
	"slices"
	"strings"

	"warren/fsm/meta"
	"warren/internal/typo"
	"warren/mq"
)

const (
	// vhostAdminPrefix begins the tag of who administers one vhost: administrator:VHOST.
	vhostAdminPrefix = "administrator:"
	// restrictedTag is management without what the user's permissions do not match.
	restrictedTag = "restricted-management"
)

// rabbitMQTags are RabbitMQ's tags that let a user in here at all.
var rabbitMQTags = []string{"administrator", "monitoring", "policymaker", "management"}

// Enters reports whether a user may be here at all.
func Enters(u *mq.User) bool {
	return slices.ContainsFunc(u.Tags, func(tag string) bool {
		return slices.Contains(rabbitMQTags, tag) || tag == restrictedTag || strings.HasPrefix(tag, vhostAdminPrefix)
	})
}

// Needed are the tags of which a user needs one, for whoever has none.
func Needed() string {
	return strings.Join(append(slices.Clone(rabbitMQTags), restrictedTag, vhostAdminPrefix+"VHOST"), ", ")
}

// Intended returns the tag that an unknown tag probably means. It is "" for a known tag, and for one that
// resembles none: users may have any tags.
func Intended(tag string) string {
	name, vhost, scoped := strings.Cut(tag, ":")
	nearest := typo.Nearest(name, append(slices.Clone(rabbitMQTags), restrictedTag, "impersonator"))
	switch {
	case nearest == name:
		return ""
	case !scoped:
		return nearest
	case nearest+":" == vhostAdminPrefix:
		return vhostAdminPrefix + vhost
	}
	return ""
}

// Sees reports whether a user may look into a vhost.
func Sees(v *meta.View, u *mq.User, vhost string) bool {
	switch {
	case u.Has("administrator"):
		return true
	case u.Rights != nil:
		return u.Rights.Enter(vhost) == nil
	}
	return v.Permission(u.Name, vhost) != nil
}

// Administers reports whether a user administers a vhost: all of them, or this one. The latter
// needs permissions there as well. They go with the vhost, so that nobody administers another one
// of that name.
func Administers(v *meta.View, u *mq.User, vhost string) bool {
	return u.Has("administrator") || u.Has(vhostAdminPrefix+vhost) && v.VHost(vhost) != nil && Sees(v, u, vhost)
}

// AdministersSome reports whether there is a vhost that a user administers.
func AdministersSome(v *meta.View, u *mq.User) bool {
	return u.Has("administrator") || slices.ContainsFunc(u.Tags, func(tag string) bool {
		vhost, is := strings.CutPrefix(tag, vhostAdminPrefix)
		return is && Administers(v, u, vhost)
	})
}

// MayChange reports whether a user who administers a vhost may change what another one may do
// there. Those who administer everything are for their own kind.
func MayChange(v *meta.View, u *mq.User, other string) bool {
	o := v.User(other)
	return u.Has("administrator") || o == nil || !slices.Contains(o.Tags, "administrator")
}

// restrictedIn reports whether a user sees only what its permissions in a vhost match. A user that
// has a tag of RabbitMQ's sees all of it, as there.
func restrictedIn(v *meta.View, u *mq.User, vhost string) bool {
	return !slices.ContainsFunc(rabbitMQTags, u.Has) && u.Has(restrictedTag) && !Administers(v, u, vhost)
}
