package topology

import (
	"slices"

	"warren/fsm/meta"
	"warren/mq"
)

// impersonatorTag is the tag of users who may publish in another user's name.
const impersonatorTag = "impersonator"

// AllowUserID rejects a message whose user_id property names another user, unless the publisher has the
// impersonator tag.
func (a *Access) AllowUserID(v *meta.View, userID []byte) error {
	if a.unrestricted || string(userID) == a.user {
		return nil
	}
	var tags []string
	if backend := a.backend.Load(); backend != nil {
		tags = backend.tags
	} else if u := v.User(a.user); u != nil {
		tags = u.Tags
	}
	if slices.Contains(tags, impersonatorTag) {
		return nil
	}
	return mq.Errorf(mq.PreconditionFailed, "user_id property set to '%s' but authenticated user was '%s'", userID, a.user).WithCause(mq.WrongUserID)
}
