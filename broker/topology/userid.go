package topology

import (
	"slices"

	"warren/fsm/meta"
	"warren/mq"
)

// impersonator is the tag of users who may publish in another user's name.
const impersonator = "impersonator"

// AllowUserID refuses a message whose user_id property names another user, as of a View.
func (a *Access) AllowUserID(v *meta.View, claimed []byte) error {
	if a.all || string(claimed) == a.user {
		return nil
	}
	var tags []string
	if backend := a.backend.Load(); backend != nil {
		tags = backend.tags
	} else if u := v.User(a.user); u != nil {
		tags = u.Tags
	}
	if slices.Contains(tags, impersonator) {
		return nil
	}
	return mq.Errorf(mq.PreconditionFailed, "user_id property set to '%s' but authenticated user was '%s'", claimed, a.user)
}
