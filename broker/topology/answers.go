package topology

import (
	"sync"

	"warren/mq"
)

// answersMax bounds the answers that are kept of a backend; beyond it all are asked for again.
const answersMax = 512

// answers are what a backend outside of the cluster has allowed a client. They count until the
// client logs in again, as in RabbitMQ. A refusal is not kept, so that who is granted something
// need not connect again.
type answers struct {
	rights mq.Rights
	tags   []string

	mu    sync.Mutex
	known map[question]struct{} // allowed; guarded by mu, at most answersMax
}

// question is what a backend is asked: about an exchange or a queue, or with the kind topic
// about a routing key.
type question struct{ permission, kind, name, key string }

// to asks, unless the answer is known. It returns why not, or nothing.
func (a *answers) to(q question, vhost string) (why string) {
	a.mu.Lock()
	_, ok := a.known[q]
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
	if len(q.name) > cachedNameBytesMax {
		return ""
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if len(a.known) >= answersMax || a.known == nil {
		a.known = map[question]struct{}{}
	}
	a.known[q] = struct{}{}
	return ""
}
