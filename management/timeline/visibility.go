package timeline

import "warren/management/role"

// isVisible applies the rules of the findings and of the list of changes to an event.
func isVisible(v role.View, e *Event) bool {
	s := v.Visibility
	switch {
	case s.User.Has("administrator"):
		return true
	case e.Kind == Alarm, e.Reason == NoMajority, e.Reason == AllDown: // they affect every client
		return true
	case e.VHost == "":
		return s.Monitors() && !e.Private
	case !isOfCurrentVHost(v, e.VHost, e.VHostVersion):
		return false
	case s.Administers(e.VHost):
		return true
	case e.Private:
		return false
	case e.Kind == Change:
		return s.Monitors() && s.CanAccess(e.VHost)
	}
	switch e.ObjectType {
	case "queue":
		return s.Queue(e.VHost, e.Object)
	case "exchange":
		return s.Exchange(e.VHost, e.Object)
	case "link":
		return s.Links(e.VHost)
	}
	return s.CanAccess(e.VHost) && !s.Restricted(e.VHost)
}

func isOfCurrentVHost(v role.View, vhost string, version uint64) bool {
	return v.VHost(vhost) != nil && v.Unfiltered().VHostVersion(vhost) == version
}

// hideDetails removes what can name other queues, clients, routing keys and nodes.
func (x *Entry) hideDetails(s *role.Visibility) {
	if x.Kind != Change && !s.Administers(x.VHost) {
		x.Detail = ""
	}
	if !s.Monitors() {
		x.SeenBy = nil
	}
}
