package topology

import (
	"sync"

	"warren/mq"
)

// maxCachedDecisions limits a backendCache. A full cache is cleared.
const maxCachedDecisions = 512

// backendCache caches the access that an external backend has granted to a client. As in RabbitMQ, grants
// last until the next login. Denials are not cached, so that a new grant needs no reconnect.
type backendCache struct {
	rights mq.Rights
	tags   []string

	mu      sync.Mutex
	allowed map[accessQuery]struct{} // guarded by mu, at most maxCachedDecisions
}

// accessQuery is a request to a backend about an exchange, a queue or, with kind "topic", a routing key.
type accessQuery struct{ permission, kind, name, key string }

// check returns the reason for a denial, or "" if access is allowed. It queries the backend on a cache miss.
func (a *backendCache) check(q accessQuery, vhost string) (reason string) {
	if a.isCached(q) {
		return ""
	}
	var err error
	if q.kind == "topic" {
		err = a.rights.Route(vhost, q.name, q.key, q.permission)
	} else {
		err = a.rights.Use(vhost, q.kind, q.name, q.permission)
	}
	if err != nil {
		return err.Error()
	}
	if len(q.name) > maxCachedNameBytes {
		return ""
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if len(a.allowed) >= maxCachedDecisions || a.allowed == nil {
		a.allowed = map[accessQuery]struct{}{}
	}
	a.allowed[q] = struct{}{}
	return ""
}

// isCached reports whether the backend is known to allow q.
func (a *backendCache) isCached(q accessQuery) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	_, ok := a.allowed[q]
	return ok
}
