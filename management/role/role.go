// Package role derives an operator's rights from the user's tags: RabbitMQ's four management tags, and
// Warren's tags administrator:VHOST and restricted-management. It also filters the metadata by those rights.
package role

import (
	"slices"
	"strings"

	"warren/fsm/meta"
	"warren/internal/typo"
	"warren/mq"
)

const (
	// vhostAdminPrefix starts the tag of a single vhost's administrator: administrator:VHOST.
	vhostAdminPrefix = "administrator:"
	// restrictedTag is like management, but hides the objects that the user's permissions do not match.
	restrictedTag = "restricted-management"
	// StandbyTag allows only the replication feed. Through it, a standby also reports its promotion, which
	// stops this cluster, and accepts a handover that an administrator has offered.
	StandbyTag = "standby"
)

// rabbitMQTags are RabbitMQ's tags that grant management access.
var rabbitMQTags = []string{"administrator", "monitoring", "policymaker", "management"}

// HasManagementAccess reports whether a user has any tag that grants access to the management port.
func HasManagementAccess(u *mq.User) bool {
	return slices.ContainsFunc(u.Tags, func(tag string) bool {
		return slices.Contains(rabbitMQTags, tag) || tag == restrictedTag || strings.HasPrefix(tag, vhostAdminPrefix)
	})
}

// AccessTags lists the tags that grant management access, for error messages.
func AccessTags() string {
	return strings.Join(append(slices.Clone(rabbitMQTags), restrictedTag, vhostAdminPrefix+"VHOST"), ", ")
}

// SuggestTag returns the known tag that a misspelled tag resembles. It returns "" for a known tag, and for
// one that resembles none: users may have arbitrary tags.
func SuggestTag(tag string) string {
	name, vhost, hasVHost := strings.Cut(tag, ":")
	nearest := typo.Nearest(name, append(slices.Clone(rabbitMQTags), restrictedTag, StandbyTag, "impersonator"))
	switch {
	case nearest == name:
		return ""
	case !hasVHost:
		return nearest
	case nearest+":" == vhostAdminPrefix:
		return vhostAdminPrefix + vhost
	}
	return ""
}

// CanAccessVHost reports whether a user may view the contents of a vhost.
func CanAccessVHost(v *meta.View, u *mq.User, vhost string) bool {
	switch {
	case u.Has("administrator"):
		return true
	case u.Rights != nil:
		return u.Rights.Enter(vhost) == nil
	}
	return v.Permission(u.Name, vhost) != nil
}

// Administers reports whether a user is a global administrator or the administrator of this vhost. A vhost's
// administrator also needs permissions in the vhost. Permissions are deleted with their vhost, so the tag
// does not apply to a later vhost of the same name.
func Administers(v *meta.View, u *mq.User, vhost string) bool {
	return u.Has("administrator") || u.Has(vhostAdminPrefix+vhost) && v.VHost(vhost) != nil && CanAccessVHost(v, u, vhost)
}

// AdministersAny reports whether a user administers at least one vhost.
func AdministersAny(v *meta.View, u *mq.User) bool {
	return u.Has("administrator") || slices.ContainsFunc(u.Tags, func(tag string) bool {
		vhost, isAdminTag := strings.CutPrefix(tag, vhostAdminPrefix)
		return isAdminTag && Administers(v, u, vhost)
	})
}

// MayChange reports whether a vhost's administrator may change another user's permissions in that vhost. Only
// a global administrator may change the permissions of a global administrator.
func MayChange(v *meta.View, u *mq.User, other string) bool {
	o := v.User(other)
	return u.Has("administrator") || o == nil || !slices.Contains(o.Tags, "administrator")
}

// isRestrictedIn reports whether a user sees only the objects that the user's permissions in a vhost match.
// With one of RabbitMQ's tags the user sees all of them, as in RabbitMQ.
func isRestrictedIn(v *meta.View, u *mq.User, vhost string) bool {
	return !slices.ContainsFunc(rabbitMQTags, u.Has) && u.Has(restrictedTag) && !Administers(v, u, vhost)
}
