package topology

import (
	"sync"

	"warren/mq"
)

// maxCachedDecisions bounds the answers that are kept of a backend; beyond it all are asked for again.
const maxCachedDecisions = 512

// backendCache are what a backend outside of the cluster has allowed a client. They count until the
// client logs in again, as in RabbitMQ. A refusal is not kept, so that who is granted something
// need not connect again.
type backendCache struct {
	rights mq.Rights
	tags   []string

	mu      sync.Mutex
	allowed map[accessQuery]struct{} // allowed; guarded by mu, at most maxCachedDecisions
}

// accessQuery is what a backend is asked: about an exchange or a queue, or with the kind topic
// about a routing key.
type accessQuery struct{ permission, kind, name, key string }

// check asks, unless the answer is known. It returns why not, or nothing.
func (a *backendCache) check(q accessQuery, vhost string) (why string) {
	a.mu.Lock()
	_, ok := a.allowed[q]
	a.mu.Unlock()
	if ok {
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
