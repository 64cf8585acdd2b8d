package resource

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"mime"
	"net/http"
	"strconv"
	"sync"
	"time"
	"unicode/utf8"

	"warren/fsm/meta"
	"warren/management/api"
	"warren/management/budget"
	"warren/management/column"
	"warren/management/command"
	"warren/management/definitions"
	"warren/management/role"
	"warren/management/timeline"
	"warren/mq"
)

const (
	// requestTimeout limits a request, from the arrival of its body. It is shorter than the server's write timeout, so that the response
	// can still be written.
	requestTimeout = 25 * time.Second
	// requestsMax limits concurrent requests; further ones get 503.
	requestsMax = 32
)

// object is a JSON object in a response.
type object = map[string]any

// request is the state of one API request.
type request struct {
	*http.Request
	ctx        context.Context
	cancels    []context.CancelFunc // of ctx and its predecessors
	author     mq.Author
	operator   *Operator
	respHeader http.Header
	removal    command.Removal
	isDryRun   bool // set by a route; its success is not audited
	response   *http.ResponseController

	// view and node are filtered for the operator; see applyVisibility.
	view role.View
	node Node
	// allClients is not filtered. It is for the routes that, as in RabbitMQ, respond differently to another
	// user's client and to a missing one.
	allClients command.Clients

	reader        bodyReader
	activeResends *sync.Map     // points to handler.activeResends
	batchSlots    chan struct{} // handler.batchSlots

	listLength int              // of the list whose objects are being built
	leaderWait time.Duration    // how long the request has waited for the counts of queues
	timedOut   sync.Map         // see api.Ranges.TimedOut
	fields     column.Selection // those that the client wants
}

// createdResponse is the result of a PUT or POST that created an object.
type createdResponse struct{ location string }

// fileResponse is a binary download with a file name.
type fileResponse struct {
	name    string
	content []byte
}

// httpError is an HTTP status with RabbitMQ's fields "error" and "reason".
type httpError struct {
	code         int
	name, reason string
}

func (e *httpError) Error() string { return e.name + ": " + e.reason }

func notFound() error { return &httpError{http.StatusNotFound, "Object Not Found", "Not Found"} }

// notFoundReason is a 404 for an object that the request depends on. notFound is for the object in the path.
func notFoundReason(reason string) error {
	return &httpError{http.StatusNotFound, "not_found", reason}
}

func badRequest(format string, args ...any) error {
	return &httpError{http.StatusBadRequest, "bad_request", fmt.Sprintf(format, args...)}
}

func notAuthorised(reason string) error {
	return &httpError{http.StatusUnauthorized, "not_authorised", reason}
}

// Login is middleware that admits authenticated operators, and rejects all other requests.
type Login func(func(http.ResponseWriter, *http.Request, *Operator)) http.HandlerFunc

// NewHandler returns the API of a node.
func NewHandler(node Node, login Login, bodies *budget.Budget, log *slog.Logger) http.Handler {
	h := &handler{node: node, bodies: bodies, log: log, slots: make(chan struct{}, requestsMax), batchSlots: make(chan struct{}, batchesMax)}
	apiRouter := newRouter(routes())
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		rt, methods := apiRouter.find(r)
		w.Header().Set("Allow", allowHeader(methods))
		switch {
		case methods == nil:
			writeResponse(w, nil, notFound())
		case r.Method == http.MethodOptions:
			w.WriteHeader(http.StatusOK)
		case rt == nil:
			w.WriteHeader(http.StatusMethodNotAllowed)
		case rt.access == public:
			h.serve(w, r, rt, &Operator{})
		default:
			if rt.access == formLogin {
				formToBasicAuth(r)
			}
			login(func(w http.ResponseWriter, r *http.Request, operator *Operator) { h.serve(w, r, rt, operator) })(w, r)
		}
	})
}

type handler struct {
	node          Node
	bodies        *budget.Budget
	log           *slog.Logger
	slots         chan struct{} // semaphore for requests
	batchSlots    chan struct{} // semaphore; see batchesMax
	activeResends sync.Map      // a set of the messages that are being resent, by messageID
}

func (h *handler) serve(w http.ResponseWriter, r *http.Request, rt *route, operator *Operator) {
	select {
	case h.slots <- struct{}{}:
		defer func() { <-h.slots }()
	default:
		writeResponse(w, nil, &httpError{http.StatusServiceUnavailable, "service_unavailable", "too many concurrent requests; try again"})
		return
	}
	author := mq.Author{User: operator.Name, Address: r.RemoteAddr, Via: "http"}
	q := &request{Request: r, author: author, operator: operator, respHeader: w.Header(), reader: bodyReader{budget: h.bodies}, activeResends: &h.activeResends, batchSlots: h.batchSlots}
	q.response = http.NewResponseController(w)
	q.startTimeout()
	defer q.endTimeouts()
	q.applyVisibility(h.node)
	defer q.reader.close() // if the route panics
	v, err := rt.execute(q)
	q.reader.close() // before writing to a possibly slow client
	if err == nil && q.isDryRun {
		writeResponse(w, v, nil)
		return
	}
	if err == nil && !isRead(r) {
		attrs := []any{"method", r.Method, "path", r.URL.Path, "operator", operator.Name}
		if q.removal.Permanent {
			attrs = append(attrs, "permanent", true)
		}
		h.log.Info("HTTP API request completed", attrs...)
	}
	h.audit(r, rt, author, q.removal.Permanent, err)
	writeResponse(w, v, err)
}

// startTimeout replaces q.ctx with a context that ends after requestTimeout.
func (q *request) startTimeout() { q.setTimeout(requestTimeout) }

// extendTimeout gives a request that has read its body more time than requestTimeout.
func (q *request) extendTimeout(timeout time.Duration) {
	q.setTimeout(timeout)
	_ = q.response.SetWriteDeadline(time.Now().Add(timeout + requestTimeout)) // on failure, only the response is lost
}

func (q *request) setTimeout(timeout time.Duration) {
	ctx, cancel := context.WithTimeout(mq.WithDisposal(mq.By(q.Context(), q.author), q.removal.Disposal), timeout)
	q.ctx, q.cancels = ctx, append(q.cancels, cancel)
}

func (q *request) endTimeouts() {
	for _, cancel := range q.cancels {
		cancel()
	}
}

func isRead(r *http.Request) bool { return r.Method == http.MethodGet || r.Method == http.MethodHead }

// audit records a successful change, or a refused request.
func (h *handler) audit(r *http.Request, rt *route, author mq.Author, isPermanent bool, err error) {
	e := mq.Event{Action: "request", By: author, VHost: r.PathValue("vhost"), Object: r.Method + " " + r.URL.Path, Result: mq.EventDone}
	if r.PathValue("password") != "" {
		e.Object = rt.pattern
	}
	var mqErr *mq.Error
	switch {
	case errors.As(err, &mqErr):
		var ok bool
		if e, ok = mqErr.Refusal(e.Action, author, e.VHost); !ok {
			return
		}
	case err != nil:
		httpErr := toHTTPError(err)
		if httpErr.code != http.StatusUnauthorized {
			return
		}
		e.Result, e.Reason = mq.EventRefused, httpErr.reason
	case isRead(r):
		return
	case isPermanent:
		e.Detail = meta.MarkPermanent("")
	}

	if isRead(r) && r.Header.Get(api.PageHeader) != "" {
		e.Detail = timeline.ViewDetail
	}
	h.node.Note(e)
}

// execute authorizes and validates a request, and then runs the route.
func (rt *route) execute(q *request) (any, error) {
	if !q.operator.hasAccess(rt.access) && !q.allowedAsVHostAdmin(rt.access) {
		return nil, notAuthorised(map[access]string{
			policymakers: "User not authorised to access object", monitors: "Not monitor user", administrator: "Not administrator user",
		}[rt.access&^vhostAdmins])
	}
	if q.Method == http.MethodPut && !utf8.ValidString(q.URL.Path) { // backups and definitions files could not hold the name
		return nil, badRequest("the path is not valid UTF-8")
	}
	if user := q.PathValue("user"); rt.access&vhostAdmins != 0 && !isRead(q.Request) && !q.mayChange(user) {
		return nil, notAuthorised("the user '" + user + "' is an administrator; only a user with the tag administrator can change that user's permissions")
	}
	if err := cmp.Or(q.checkRole(rt), q.checkVHost(rt), q.beginRemoval(rt)); err != nil {
		return nil, err
	}
	v, err := rt.handleWithConditions(q)
	if err == nil {
		err = q.visibility().Err()
	}
	return v, err
}

func writeResponse(w http.ResponseWriter, v any, err error) {
	w.Header().Set("Cache-Control", "no-cache")
	w.Header().Set("Vary", "accept, accept-encoding, origin")
	if err != nil {
		httpErr := toHTTPError(err)
		if httpErr.code == http.StatusNotModified {
			w.WriteHeader(httpErr.code)
			return
		}
		writeJSON(w, httpErr.code, object{"error": httpErr.name, "reason": api.Shorten(httpErr.reason)})
		return
	}
	switch v := v.(type) {
	case nil:
		w.WriteHeader(http.StatusNoContent)
	case createdResponse:
		if v.location != "" {
			w.Header().Set("Location", v.location)
		}
		w.WriteHeader(http.StatusCreated)
	case fileResponse:
		w.Header().Set("Content-Type", "application/octet-stream")
		w.Header().Set("Content-Disposition", mime.FormatMediaType("attachment", map[string]string{"filename": v.name}))
		w.Header().Set("X-Content-Type-Options", "nosniff") // the content comes from a client
		w.Header().Set("Content-Length", strconv.Itoa(len(v.content)))
		w.Write(v.content) // fails only if the client disconnected
	case plainText:
		w.Header().Set("Content-Type", "text/plain; charset=utf-8")
		io.WriteString(w, string(v)) // fails only if the client disconnected
	case *listStream:
		w.Header().Set("Content-Type", "application/json")
		if v.writeTo(renewingWriter{w}) != nil {
			panic(http.ErrAbortHandler) // the status is sent, so only a broken response can show that the list is incomplete
		}
	case health:
		code := http.StatusOK
		if v.Status == checkFailed {
			code = http.StatusServiceUnavailable
		}
		writeJSON(w, code, v)
	default:
		writeJSON(w, http.StatusOK, v)
	}
}

// appendJSON encodes a value. As in RabbitMQ, no line feed follows it: programs compare whole bodies.
func appendJSON(b *bytes.Buffer, v any) error {
	e := json.NewEncoder(b)
	e.SetEscapeHTML(false) // scripts look for "->" in names of connections
	if err := e.Encode(v); err != nil {
		return err
	}
	b.Truncate(b.Len() - len("\n"))
	return nil
}

func writeJSON(w http.ResponseWriter, code int, v any) {
	var b bytes.Buffer
	if err := appendJSON(&b, v); err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
		return
	}
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(code)
	w.Write(b.Bytes()) // fails only if the client disconnected
}

// toHTTPError maps an error to RabbitMQ's status and message.
func toHTTPError(err error) *httpError {
	var httpErr *httpError
	var mqErr *mq.Error
	var apiErr *api.Error
	var outdated *command.OutdatedPreview
	switch {
	case errors.As(err, &httpErr):
		return httpErr
	case errors.As(err, &outdated):
		return &httpError{http.StatusConflict, "outdated_preview", outdated.Error()}
	case errors.As(err, &mqErr) && (mqErr.Code == mq.AccessRefused || mqErr.Code == mq.NotAllowed):
		return &httpError{http.StatusUnauthorized, "not_authorised", mqErr.Text}
	case errors.As(err, &mqErr) && mqErr.Code == mq.NotFound:
		return &httpError{http.StatusNotFound, "not_found", mqErr.Text}
	case errors.As(err, &mqErr) && mqErr.Code == mq.InternalError:
		return &httpError{http.StatusServiceUnavailable, "service_unavailable", mqErr.Text}
	case errors.As(err, &mqErr):
		return &httpError{http.StatusBadRequest, "bad_request", mqErr.Text}
	case errors.As(err, &apiErr):
		return &httpError{http.StatusBadRequest, "bad_request", apiErr.Error()}
	}
	return &httpError{http.StatusServiceUnavailable, "service_unavailable", err.Error()}
}

// commitChange commits a metadata change. The response is 201 unless the object existed.
func (q *request) commitChange(op meta.Op, existed bool) (any, error) {
	if _, err := q.node.Metadata.Administer(q.ctx, op); err != nil || existed {
		return nil, err
	}
	return createdResponse{}, nil
}

// commitRemoval commits a deletion. The response is 404 if the object did not exist.
func (q *request) commitRemoval(op meta.Op) (any, error) {
	existed, err := q.node.Metadata.Administer(q.ctx, op)
	if err == nil && !existed {
		err = notFound()
	}
	return nil, err
}

// bodyBytesMax is the same limit as RabbitMQ's.
const bodyBytesMax = 10_000_000

// bodyReader is the only access to a request's body, so that every route stays within the node's budget.
type bodyReader struct {
	budget  *budget.Budget
	release func() // nil until the body is read
}

// close releases the body's memory.
func (b *bodyReader) close() {
	if b.release != nil {
		b.release()
	}
}

// parseBody parses the body as a JSON object. An empty body is an empty object.
func (q *request) parseBody() (*definitions.Object, error) {
	b, err := q.readJSONBody()
	if err != nil {
		return nil, err
	}
	o, err := definitions.ParseObject(b)
	if err != nil {
		return nil, badRequest("not_json: %v", err)
	}
	return o, nil
}

// readJSONBody returns a body that is to be parsed as one JSON value.
func (q *request) readJSONBody() ([]byte, error) { return q.readWithinBudget(q.Body, budget.Object) }

func (q *request) readWithinBudget(r io.Reader, kind budget.Kind) ([]byte, error) {
	b, release, err := q.reader.budget.Read(q.ctx, q.operator.Name, r, bodyBytesMax, kind)
	switch {
	case errors.Is(err, budget.ErrBusy):
		return nil, err
	case err != nil:
		return nil, badRequest("%v", err)
	}
	q.reader.close()
	q.reader.release = release
	q.startTimeout() // a slow upload must leave time for the work
	return b, nil
}
