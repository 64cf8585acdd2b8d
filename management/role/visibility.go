package role

import (
	"warren/fsm/meta"
	"warren/mq"
)

// Visibility decides which names an operator may see, whether or not an object of that name exists. It
// belongs to one request, and to one goroutine.
type Visibility struct {
	View *meta.View
	User *mq.User
	// MayUse returns a predicate for the queues and exchanges of a vhost that a user may configure, write or
	// read. Each call of the predicate may query an external backend.
	MayUse func(user mq.User, vhost string) func(kind, name string) bool
	// ContextErr returns an error once the request has ended, after which no backend is queried.
	ContextErr func() error

	access         map[string]*vhostAccess // by vhost
	isAdminByVHost map[string]bool
	err            error // see Err
}

// vhostAccess caches an operator's access to one vhost, because determining it may query an external backend.
type vhostAccess struct {
	allowed bool
	mayUse  func(kind, name string) bool // nil unless the operator is restricted
}

// Err returns an error if some checks were skipped because the request ended. The results must then be
// discarded.
func (s *Visibility) Err() error { return s.err }

// The kinds of objects, as named in permissions.
const (
	kindQueue    = "queue"
	kindExchange = "exchange"
)

func (s *Visibility) accessTo(vhost string) *vhostAccess {
	access := s.access[vhost]
	if access == nil {
		access = &vhostAccess{allowed: CanAccessVHost(s.View, s.User, vhost)}
		if access.allowed && isRestrictedIn(s.View, s.User, vhost) {
			access.mayUse = s.MayUse(*s.User, vhost)
		}
		cachePut(&s.access, vhost, access)
	}
	return access
}

func cachePut[T any](cache *map[string]T, vhost string, v T) {
	if *cache == nil {
		*cache = map[string]T{}
	}
	(*cache)[vhost] = v
}

func (s *Visibility) objectVisible(vhost, kind, name string) bool {
	access := s.accessTo(vhost)
	if access.mayUse == nil {
		return access.allowed
	}
	if err := s.ContextErr(); err != nil {
		s.err = err
		return false
	}
	return access.mayUse(kind, name)
}

// Monitors reports whether the operator sees all vhosts, their limits, and the clients in them.
func (s *Visibility) Monitors() bool { return s.User.Has("monitoring") || s.User.Has("administrator") }

// CanAccess reports whether the operator may view the contents of a vhost.
func (s *Visibility) CanAccess(vhost string) bool { return s.accessTo(vhost).allowed }

// VHost reports whether the operator may see that a vhost exists.
func (s *Visibility) VHost(vhost string) bool { return s.Monitors() || s.CanAccess(vhost) }

// Administers reports whether the operator administers a vhost.
func (s *Visibility) Administers(vhost string) bool {
	administers, cached := s.isAdminByVHost[vhost]
	if !cached {
		administers = Administers(s.View, s.User, vhost)
		cachePut(&s.isAdminByVHost, vhost, administers)
	}
	return administers
}

// Restricted reports whether the operator sees only those objects of a vhost that its permissions match.
func (s *Visibility) Restricted(vhost string) bool { return s.accessTo(vhost).mayUse != nil }

// Client reports whether the operator sees a user's connections in a vhost.
func (s *Visibility) Client(user, vhost string) bool {
	return s.Monitors() || s.User.Name == user || s.Administers(vhost)
}

// Links reports whether the operator sees the status of a vhost's links. The status reveals the links' remote
// brokers.
func (s *Visibility) Links(vhost string) bool {
	return s.Administers(vhost) || (s.Monitors() || s.User.Has("policymaker")) && s.CanAccess(vhost)
}

// Queue reports whether the operator sees a queue.
func (s *Visibility) Queue(vhost, name string) bool { return s.objectVisible(vhost, kindQueue, name) }

// Exchange reports whether the operator sees an exchange.
func (s *Visibility) Exchange(vhost, name string) bool {
	return s.objectVisible(vhost, kindExchange, name)
}

// bindingVisible reports whether the operator sees both the source and the destination of a binding. The
// default exchange always counts as visible.
func (s *Visibility) bindingVisible(b *meta.Binding) bool {
	destinationKind := kindQueue
	if b.ToExchange {
		destinationKind = kindExchange
	}
	return s.objectVisible(b.VHost, destinationKind, b.Destination) && (b.Source == "" || s.Exchange(b.VHost, b.Source))
}

// EventFilter returns a function that reports whether the operator may see an event that occurred in a vhost
// at a given time. If the vhost was deleted and created again, only a global administrator sees the events
// from before the deletion. A deletion is detected only as long as its audit record is kept.
func (s *Visibility) EventFilter() func(vhost string, timeMs int64) bool {
	deletedAtMs := map[string]int64{}
	if !s.User.Has("administrator") {
		for _, a := range s.View.Audits() {
			if a.Action == "vhost.delete" {
				deletedAtMs[a.VHost] = max(deletedAtMs[a.VHost], a.TimeMs)
			}
		}
	}
	return func(vhost string, timeMs int64) bool {
		deletedAt, ok := deletedAtMs[vhost]
		return !ok || timeMs > deletedAt
	}
}
