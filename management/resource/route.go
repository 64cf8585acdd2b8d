package resource

import (
	"context"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"warren/fsm/meta"
	"warren/management/api"
	"warren/management/command"
	"warren/mq"
)

// Node is what the API needs of a node.
type Node interface {
	command.Node
	// Ready is nil when every group on the node has a leader and the node has
	// caught up with it; otherwise it says what is missing. It does not block.
	Ready() error
	// Figures are those of all nodes that answer, this one first. It may ask for as long
	// as ctx lasts.
	Figures(ctx context.Context) []api.NodeFigures
	// Rank is what a number is for all queues, 0 for those that are not in it; nil if the
	// column is none that leaders know.
	Rank(ctx context.Context, column string) map[mq.QueueID]float64
	// Leader is the node that dispatches a queue, "" if none is known.
	Leader(q *meta.Queue) mq.NodeID
	// Session begins a session of a client on this node, with the rights of a user.
	Session(ctx context.Context, user mq.User, vhost string) (api.Client, error)
	// MayRead refuses a user who may not take messages from a queue, with an mq.Error.
	MayRead(ctx context.Context, user mq.User, q *meta.Queue) error
	// Restrictions narrow what the node allows over HTTP.
	Restrictions() api.Restrictions
	// Note hears of log-ins, of what operators may not do, and of what they did.
	Note(e mq.Event)
}

// Operator is who sent a request.
type Operator struct{ mq.User }

// access is who may use a route.
type access uint8

const (
	anyone        access = iota // without a login
	byForm                      // who may log in here, and says so in a form
	operators                   // who may log in here at all
	watchers                    // the same; the vhost of the path may be one that a monitor cannot look into
	policymakers                // tag policymaker or administrator
	monitors                    // tag monitoring or administrator
	administrator               // tag administrator

	// there, with one of the last three, is also for who administers the vhost that the path
	// names. Where it names none, the answer is about the vhosts that one administers.
	there access = 1 << 7
)

func (o *Operator) may(a access) bool {
	switch a &^ there {
	case policymakers:
		return o.Has("policymaker") || o.Has("administrator")
	case monitors:
		return o.Has("monitoring") || o.Has("administrator")
	case administrator:
		return o.Has("administrator")
	}
	return true
}

// route is one method of one path. do answers an object or a list, created, or nil for
// an answer without a body.
type route struct {
	pattern string // a method and a path, with names in braces for what varies
	access  access
	do      func(*request) (any, error)
}

func routes() []route {
	return slices.Concat(
		overview(), nodes(), health(), vhosts(), users(), permissions(), exchanges(), queues(), bindings(), messages(), browsing(), moves(),
		policies(), explanations(), delayedMessages(), parameters(), limits(), clients(), definitionFiles(), features(), replicas(), internals(),
		groups(),
	)
}

// seesToVHost are the paths whose routes look at the vhost themselves.
var seesToVHost = []string{"/api/vhosts/", "/api/health/", "/api/permissions/", "/api/topic-permissions/", "/api/definitions/"}

func (rt *route) seesToVHost() bool {
	_, path, _ := strings.Cut(rt.pattern, " ")
	return slices.ContainsFunc(seesToVHost, func(prefix string) bool { return strings.HasPrefix(path, prefix) }) &&
		!strings.HasSuffix(path, "/connections") && !strings.HasSuffix(path, "/channels")
}

// router finds the route of a request. http.ServeMux cannot: it takes the vhost "/",
// which is %2F in a path, for the end of the path.
type router struct{ routes map[int][]parsed } // by the number of parts

type parsed struct {
	*route
	method string
	parts  []string
}

func newRouter(all []route) router {
	r := router{map[int][]parsed{}}
	for i := range all {
		method, path, _ := strings.Cut(all[i].pattern, " ")
		p := parsed{&all[i], method, strings.Split(path, "/")}
		r.routes[len(p.parts)] = append(r.routes[len(p.parts)], p)
	}
	for _, some := range r.routes { // what names a part comes before what takes any
		slices.SortStableFunc(some, func(a, b parsed) int { return slices.CompareFunc(a.parts, b.parts, compareParts) })
	}
	return r
}

func isName(part string) bool { return strings.HasPrefix(part, "{") }

// fits reports whether a part of a request's path matches one of a route's. Only the default exchange has
// an empty name: routes and nodes take any other empty name for one that is not given.
func fits(want, got string) bool {
	if !isName(want) {
		return want == got
	}
	return got != "" || want == "{exchange}" || want == "{source}" || want == "{destination}"
}

func compareParts(a, b string) int {
	switch {
	case isName(a) == isName(b):
		return 0
	case isName(a):
		return 1
	}
	return -1
}

// find returns the route of a request, and notes what its path names. Without one, methods
// are those that the path has; an unknown path has none.
func (r router) find(q *http.Request) (found *route, methods []string) {
	parts := strings.Split(strings.TrimSuffix(q.URL.EscapedPath(), "/"), "/")
	for i := range parts {
		text, err := url.PathUnescape(parts[i])
		if err != nil {
			return nil, nil
		}
		parts[i] = text
	}
	var path []string // the first that fits counts, as for RabbitMQ
	for _, p := range r.routes[len(parts)] {
		if !slices.EqualFunc(p.parts, parts, fits) ||
			path != nil && !slices.EqualFunc(p.parts, path, func(a, b string) bool { return compareParts(a, b) == 0 }) {
			continue
		}
		path = p.parts
		if methods = append(methods, p.method); found != nil || p.method != q.Method && (p.method != http.MethodGet || q.Method != http.MethodHead) {
			continue
		}
		for i, part := range p.parts {
			if isName(part) {
				q.SetPathValue(strings.Trim(part, "{}"), parts[i])
			}
		}
		found = p.route
	}
	return found, methods
}

// allowed says which methods a path has, as RabbitMQ does.
func allowed(methods []string) string {
	var all []string
	for _, m := range []string{http.MethodHead, http.MethodGet, http.MethodPut, http.MethodPost, http.MethodDelete, http.MethodOptions} {
		if m == http.MethodOptions || slices.Contains(methods, m) || m == http.MethodHead && slices.Contains(methods, http.MethodGet) {
			all = append(all, m)
		}
	}
	return strings.Join(all, ", ")
}
