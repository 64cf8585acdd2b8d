package resource

import (
	"context"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"warren/internal/budget"
	"warren/management/api"
	"warren/management/command"
	"warren/management/diagnosis"
	"warren/management/flowmap"
	"warren/management/timeline"
	"warren/mq"
)

// Node holds the services of a node that the routes use. All are safe for concurrent use.
type Node struct {
	Metadata     command.Metadata
	Clients      command.Clients
	Moves        command.Mover
	Trash        command.Trash
	Links        api.Links
	Streams      api.Streams
	MQTT         api.MQTT
	Tails        command.Tails
	Explainer    command.Explainer
	Status       Status
	History      History
	Queues       Queues
	Messages     Messages
	Doctor       *diagnosis.Doctor
	Timeline     *timeline.Service
	Flows        flowmap.Clients
	QueueChanger command.QueueChanger
	Backstop     *budget.Backstop // may be nil
	// Environment returns the effective configuration. Labels returns its tags and product fields, and Restrictions the
	// part that limits access over HTTP.
	Environment  func() []api.Setting
	Labels       func() []api.Setting
	Restrictions func() api.Restrictions
	// Note adds an event to the audit trail. Refusals returns the denied logins and operations of all nodes
	// that respond, the latest first.
	Note     func(mq.Event)
	Refusals func(context.Context) []api.Refusal
	// RefusedMessage is frontend.Config.RefusedMessage. It may be nil.
	RefusedMessage func(vhost, user string, code mq.Code, message mq.Content)
}

// Operator is the authenticated sender of a request.
type Operator struct{ mq.User }

// access is the authorization level of a route.
type access uint8

const (
	public        access = iota // no login
	formLogin                   // like operators, with the credentials in a form
	operators                   // any user with a management tag
	anyVHost                    // like operators, but a monitoring user needs no access to the path's vhost
	policymakers                // tag policymaker or administrator
	monitors                    // tag monitoring or administrator
	administrator               // tag administrator

	// vhostAdmins is a flag for policymakers, monitors or administrator. It also admits the administrators of
	// the vhost in the path. If the path names no vhost, the response covers the vhosts that the operator
	// administers.
	vhostAdmins access = 1 << 7
)

func (o *Operator) hasAccess(a access) bool {
	switch a &^ vhostAdmins {
	case policymakers:
		return o.Has("policymaker") || o.Has("administrator")
	case monitors:
		return o.Has("monitoring") || o.Has("administrator")
	case administrator:
		return o.Has("administrator")
	}
	return true
}

// route is one method of one path. handle returns an object, a list, a createdResponse, or nil for a response
// without a body.
type route struct {
	pattern string // a method and a path, with parameters in braces
	access  access
	handle  func(*request) (any, error)
}

// withLoaded loads the subject of a route, such as its queue or its body, and passes it to handle.
func withLoaded[T any](load func(*request) (T, error), handle func(*request, T) (any, error)) func(*request) (any, error) {
	return func(q *request) (any, error) {
		subject, err := load(q)
		if err != nil {
			return nil, err
		}
		return handle(q, subject)
	}
}

func routes() []route {
	return slices.Concat(
		overviewRoutes(), nodeRoutes(), healthRoutes(), vhostRoutes(), userRoutes(), permissionRoutes(), exchangeRoutes(), queueRoutes(), bindingRoutes(), messageRoutes(), browseRoutes(), tailRoutes(), moveRoutes(),
		policyRoutes(), explainRoutes(), delayedMessageRoutes(), parameterRoutes(), limitRoutes(), clientRoutes(), definitionRoutes(), featureRoutes(), replicaRoutes(), internalRoutes(),
		groupRoutes(), linkRoutes(), streamRoutes(), superStreamRoutes(), mqttRoutes(), waitingMessageRoutes(), timelineRoutes(), trashRoutes(), acceptanceRoutes(),
		queueChangeRoutes(),
	)
}

// ownVHostCheckPaths are the prefixes of the routes that check the vhost themselves.
var ownVHostCheckPaths = []string{"/api/vhosts/", "/api/health/", "/api/permissions/", "/api/topic-permissions/", "/api/definitions/"}

func (rt *route) checksOwnVHost() bool {
	_, path, _ := strings.Cut(rt.pattern, " ")
	return slices.ContainsFunc(ownVHostCheckPaths, func(prefix string) bool { return strings.HasPrefix(path, prefix) }) &&
		!strings.HasSuffix(path, "/connections") && !strings.HasSuffix(path, "/channels")
}

// router finds the route of a request. http.ServeMux cannot be used: it treats the vhost "/", which is %2F in
// a path, as the end of the path.
type router struct{ routes map[int][]parsedRoute } // by the number of path segments

type parsedRoute struct {
	*route
	method string
	parts  []string
}

func newRouter(routes []route) router {
	r := router{map[int][]parsedRoute{}}
	for i := range routes {
		method, path, _ := strings.Cut(routes[i].pattern, " ")
		p := parsedRoute{&routes[i], method, strings.Split(path, "/")}
		r.routes[len(p.parts)] = append(r.routes[len(p.parts)], p)
	}
	for _, candidates := range r.routes { // literal segments take precedence over parameters
		slices.SortStableFunc(candidates, func(a, b parsedRoute) int { return slices.CompareFunc(a.parts, b.parts, compareSegments) })
	}
	return r
}

func isParam(part string) bool { return strings.HasPrefix(part, "{") }

// segmentMatches reports whether a segment of a request's path matches a segment of a route. Only an exchange
// parameter may be empty, which names the default exchange. Other parameters must not be empty, because
// routes and nodes would treat the name as omitted.
func segmentMatches(want, got string) bool {
	if !isParam(want) {
		return want == got
	}
	return got != "" || want == "{exchange}" || want == "{source}" || want == "{destination}"
}

func compareSegments(a, b string) int {
	switch {
	case isParam(a) == isParam(b):
		return 0
	case isParam(a):
		return 1
	}
	return -1
}

// find returns the route of a request, and sets its path values. methods are those that the path supports,
// and nil for an unknown path.
func (r router) find(req *http.Request) (found *route, methods []string) {
	parts := strings.Split(strings.TrimSuffix(req.URL.EscapedPath(), "/"), "/")
	for i := range parts {
		text, err := url.PathUnescape(parts[i])
		if err != nil {
			return nil, nil
		}
		parts[i] = text
	}
	var path []string // the first matching path wins, as in RabbitMQ
	for _, p := range r.routes[len(parts)] {
		if !slices.EqualFunc(p.parts, parts, segmentMatches) ||
			path != nil && !slices.EqualFunc(p.parts, path, func(a, b string) bool { return compareSegments(a, b) == 0 }) {
			continue
		}
		path = p.parts
		if methods = append(methods, p.method); found != nil || p.method != req.Method && (p.method != http.MethodGet || req.Method != http.MethodHead) {
			continue
		}
		for i, part := range p.parts {
			if isParam(part) {
				req.SetPathValue(strings.Trim(part, "{}"), parts[i])
			}
		}
		found = p.route
	}
	return found, methods
}

// allowHeader returns the Allow header for some methods, in RabbitMQ's order.
func allowHeader(methods []string) string {
	var allowed []string
	for _, m := range []string{http.MethodHead, http.MethodGet, http.MethodPut, http.MethodPost, http.MethodDelete, http.MethodOptions} {
		if m == http.MethodOptions || slices.Contains(methods, m) || m == http.MethodHead && slices.Contains(methods, http.MethodGet) {
			allowed = append(allowed, m)
		}
	}
	return strings.Join(allowed, ", ")
}
