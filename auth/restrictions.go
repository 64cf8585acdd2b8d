package auth

import (
	"fmt"
	"iter"

	"warren/mq"
)

// Restrictions are the settings that restrict users by name. They also apply to the users of external
// backends. The methods must be safe for concurrent use.
type Restrictions interface {
	// LoopbackUsers returns the users who may log in only from the node's own machine.
	LoopbackUsers() []string
	// LimitedUsers returns the users who have a limit on their connections or channels.
	LimitedUsers() iter.Seq[string]
}

// checkRestrictions checks a login that a backend has accepted. A backend may accept several spellings of one
// name, such as "ann" and "Ann", and the restrictions on that name must apply to all of them.
func checkRestrictions(r Restrictions, user mq.User, c mq.Credentials) error {
	if r == nil || user.Rights == nil { // the cluster's own users have one spelling, and are checked by their backend
		return nil
	}
	nameKey := foldName
	if c.Mechanism == "EXTERNAL" || user.Name != c.User { // the issuer of the certificate or token chose the spelling
		nameKey = func(name string) string { return name }
	}
	userKey := nameKey(user.Name)
	for _, name := range r.LoopbackUsers() {
		if !c.Loopback && nameKey(name) == userKey {
			return mq.LoginRefused(c.Mechanism, "the user can only log in from localhost (loopback_users)")
		}
	}
	var err error
	for name := range r.LimitedUsers() {
		if name == user.Name {
			return nil
		}
		if nameKey(name) == userKey {
			err = mq.LoginRefused(c.Mechanism, fmt.Sprintf("the username is another spelling of %q, which has user limits: log in with that spelling", name))
		}
	}
	return err
}
