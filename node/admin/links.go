package admin

import (
	"errors"
	"slices"

	"warren/fsm/meta"
	"warren/management/api"
	"warren/mq"
)

// LinkChecker validates the parameters of links. *links.Manager implements it.
type LinkChecker interface {
	CheckParameter(p meta.Parameter, lenient bool) ([]api.LinkUse, error)
}

// CheckLink validates the parameter that defines a link. If p.User is set, that user must have the
// permissions for the link's local ends, which are its connections to this cluster. CheckLink returns the
// parameter key of a local end that has no credentials of its own, or "" if there is no such end.
//
// A stale View is safe here, because this check only reports errors early. The permissions are enforced when
// a local end logs in as p.User.
func (m Metadata) CheckLink(p meta.Parameter, lenient bool) (localEndKey string, err error) {
	uses, err := m.Links.CheckParameter(p, lenient)
	if err != nil {
		text := err.Error()
		if mqErr, ok := errors.AsType[*mq.Error](err); ok {
			text = mqErr.Text
		}
		return "", mq.Errorf(mq.PreconditionFailed, "Validation failed\n\n%s\n", text)
	}
	for _, use := range uses {
		localEndKey = use.Key
		if p.User == "" {
			break
		}
		if err := m.checkLinkPermission(p.User, use); err != nil {
			return "", err
		}
	}
	return localEndKey, nil
}

func (m Metadata) checkLinkPermission(user string, use api.LinkUse) error {
	rights := Explainer{Broker: m.Broker}.Rights(user, use.VHost, use.Name, "")
	switch {
	case len(rights) == 0: // also for a missing vhost, so as not to reveal that it does not exist
		return mq.Errorf(mq.AccessRefused, "%s: access to vhost '%s' refused for user '%s'", use.Key, use.VHost, user)
	case use.Resource != "" && !slices.ContainsFunc(rights, func(r api.Right) bool { return r.Does == use.Permission && r.Granted }):
		return mq.Errorf(mq.AccessRefused, "%s: %s access to %s '%s' in vhost '%s' refused for user '%s'",
			use.Key, use.Permission, use.Resource, use.Name, use.VHost, user)
	}
	return nil
}
