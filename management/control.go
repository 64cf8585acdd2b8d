package management

import (
	"context"
	"crypto/subtle"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"

	"warren/fsm/meta"
	"warren/internal/progress"
	"warren/management/api"
	"warren/management/budget"
	"warren/management/command"
	"warren/management/limit"
	"warren/mq"
)

const (
	// controlTimeout limits a command. It is shorter than writeTimeout, so that the response can still be
	// written.
	controlTimeout = 25 * time.Second
	// controlRequestsMax limits concurrent commands; further ones get 503.
	controlRequestsMax    = 8
	controlBytesMax       = 64 << 20 // for an administrator's request with definitions
	smallRequestBytesMax  = 1 << 20  // for any other request: policies and permissions are small
	longCommandSecondsMax = 24 * 60 * 60
)

// requireControlAccess admits requests with the control secret or an operator's login, and tunnels. Others get 401,
// regardless of their address. Commands of non-administrators are authorized after parsing.
func (s *Server) requireControlAccess(serve func(http.ResponseWriter, *http.Request, *operator)) http.HandlerFunc {
	serveWithLogin := s.requireOperator(serve)
	return func(w http.ResponseWriter, r *http.Request) {
		if isTunneled(r) && r.Header.Get("Authorization") == "" {
			limit.Protect(r)
			serve(w, r, controlOperator())
			return
		}
		token, ok := strings.CutPrefix(r.Header.Get("Authorization"), "Bearer ")
		if !ok {
			serveWithLogin(w, r)
			return
		}
		secret := s.source.ControlSecret()
		if secret == "" || subtle.ConstantTimeCompare([]byte(secret), []byte(token)) != 1 {
			s.recordLoginFailure(r, "", "the command's secret does not match this node's control secret")
			writeUnauthorized(w, r, "Login failed")
			return
		}
		limit.Protect(r)
		serve(w, r, controlOperator())
	}
}

func controlOperator() *operator {
	return &operator{User: mq.User{Name: "warren-ctl", Tags: []string{"administrator"}}}
}

// errNotInitialized returns the error for a node that has no metadata yet, with the same reason as /readyz.
func (s *Server) errNotInitialized() *api.Error {
	if err := s.source.API.Status.Ready(); err != nil {
		return api.Refused(api.ExitUnavailable, "%v", err)
	}
	return api.Refused(api.ExitUnavailable, "the cluster has only just formed; try again")
}

// serveControl executes a command.
func (s *Server) serveControl(w http.ResponseWriter, r *http.Request, o *operator) {
	if r.Header.Get("Upgrade") == api.TunnelProtocol {
		s.forwardTunnel(w, r)
		return
	}
	slots := s.controlSlots
	if r.Context().Value(userRequestKey{}) == nil {
		slots = s.localControlSlots
	}
	select {
	case slots <- struct{}{}:
		defer func() { <-slots }()
	default:
		writeControlError(w, http.StatusServiceUnavailable, api.Refused(api.ExitUnavailable, "too many concurrent commands; try again"))
		return
	}
	req, release, err := s.readCommand(r, o)
	if err != nil {
		code, apiErr := toAPIError(err)
		writeControlError(w, code, apiErr)
		return
	}
	defer release()
	c, timeout := command.Find(req.Verb), controlTimeout
	author := mq.Author{User: o.Name, Address: r.RemoteAddr, Via: "ctl"}
	if !o.Has("administrator") && (c == nil || !c.Authorized(s.source.Metadata.View(), &o.User, req)) {
		s.source.API.Note(mq.Event{
			Action: "command", By: author, VHost: req.VHost, Object: req.Verb, Result: mq.EventRefused,
			Reason: "the command requires the tag administrator, which the user does not have",
		})
		writeUnauthorized(w, r, "Not administrator user")
		return
	}
	if c != nil && c.LongRunning && req.Seconds > 0 {
		timeout = time.Duration(min(req.Seconds, longCommandSecondsMax)) * time.Second
		_ = http.NewResponseController(w).SetWriteDeadline(time.Now().Add(timeout + writeTimeout)) // on failure the default deadline applies
	}
	withTimeout := context.WithTimeout
	if strings.HasPrefix(req.Verb, "list_") { // a list can have any length
		withTimeout = progress.WithTimeout
	}
	ctx, cancel := withTimeout(r.Context(), timeout)
	defer cancel()
	awaitsPeers := c != nil && c.WhileAwaitingPeers && s.source.AwaitsPeers != nil && s.source.AwaitsPeers()
	switch {
	case c == nil || c.Do == nil:
		writeControlError(w, http.StatusNotFound, api.Refused(api.ExitUsage, "Command '%s' not found.", req.Verb))
		return
	case !c.Accepts(len(req.Args)):
		writeControlError(w, http.StatusBadRequest, api.Refused(api.ExitUsage, "%s does not take %d arguments", req.Verb, len(req.Args)))
		return
	case !c.WithoutMetadata && !awaitsPeers && !s.source.Metadata.View().Initialized():
		writeControlError(w, http.StatusServiceUnavailable, s.errNotInitialized())
		return
	case c.NeedsMajority() && !s.requireCurrentMetadata(w, r):
		return
	}
	stale := (c.WithoutMajority || !c.Changes()) && !awaitsPeers && s.isStale(r)
	stream := replyStream{w: w}
	reply, err := c.Stream(mq.By(ctx, author), &s.source.Commands, &o.User, req, func(rows []api.Row) {
		release()
		stream.sendRows(rows)
		progress.Report(ctx)
	})
	release() // before writing to a possibly slow client
	if err != nil {
		s.log.Info("command failed", "verb", req.Verb, "operator", o.Name, "err", err)
		if errors.As(err, new(command.PartialError)) {
			s.source.API.Note(mq.Event{Action: "command", By: author, VHost: req.VHost, Object: req.Verb, Result: mq.EventDone, Reason: err.Error()})
		}
		if e, ok := errors.AsType[*mq.Error](err); ok {
			if event, isRefusal := e.Refusal("command", author, req.VHost); isRefusal {
				s.source.API.Note(event)
			}
		}
		stream.fail(err)
		return
	}
	if c.ChangesBy(req) {
		s.auditCommand(c, req, author)
	}
	reply.Stale = stale
	stream.finish(reply)
}

// auditCommand records a command that has changed something.
func (s *Server) auditCommand(c *command.Command, req *api.Request, author mq.Author) {
	attrs := []any{"verb", req.Verb, "vhost", req.VHost, "operator", author.User} // arguments are not logged: they can contain passwords
	event := mq.Event{Action: "command", By: author, VHost: req.VHost, Object: req.Verb, Result: mq.EventDone}
	if c.AuditArgs {
		event.Detail = strings.Join(req.Args, " ")
	}
	if c.IsPermanent(req) {
		attrs = append(attrs, "permanent", true)
		event.Detail = meta.MarkPermanent(event.Detail)
	}

	s.log.Info("command completed", attrs...)
	s.source.API.Note(event)
}

// readCommand parses a request within the node's memory budget. The caller must call release after it has
// served the request.
func (s *Server) readCommand(r *http.Request, o *operator) (req *api.Request, release func(), err error) {
	limit := smallRequestBytesMax
	if o.Has("administrator") {
		limit = controlBytesMax
	}
	ctx, cancel := context.WithTimeout(r.Context(), controlTimeout)
	defer cancel()
	text, release, err := s.bodyBudget.Read(ctx, o.Name, r.Body, limit, budget.Command)
	if errors.Is(err, budget.ErrBusy) {
		return nil, nil, err
	}
	if err != nil {
		return nil, nil, api.Refused(api.ExitUsage, "malformed command: %v", err)
	}
	req = &api.Request{}
	err = json.Unmarshal(text, req)
	req.Verb = strings.TrimSuffix(req.Verb, api.NewOptionSuffix)
	if c := command.Find(req.Verb); err == nil && len(text) > smallRequestBytesMax && (c == nil || !takesFile(c)) {
		err = fmt.Errorf("the command exceeds %d bytes", smallRequestBytesMax)
	}
	if err != nil {
		release()
		return nil, nil, api.Refused(api.ExitUsage, "malformed command: %v", err)
	}
	return req, release, nil
}

// takesFile reports whether the command line puts a definitions file into the arguments of c.
func takesFile(c *command.Command) bool { return c.NumSentArgs != nil && c.LongRunning }

// requireCurrentMetadata reports whether the node's metadata is current. If not, it writes the error response.
func (s *Server) requireCurrentMetadata(w http.ResponseWriter, r *http.Request) bool {
	_, err := s.currentMetadata(r, currentMetadataTimeout)
	if err != nil {
		code, apiErr := toAPIError(err)
		writeControlError(w, code, api.Refused(api.ExitUnavailable,
			"%s Nothing was changed. Start the stopped nodes. If a majority is permanently lost, use warren recover", apiErr.Reason))
	}
	return err == nil
}

// toAPIError converts an error into an HTTP status and an error for the CLI.
func toAPIError(err error) (code int, apiErr *api.Error) {
	var e *mq.Error
	switch {
	case errors.As(err, &apiErr):
		return http.StatusBadRequest, apiErr
	case errors.As(err, &e) && e.Code == mq.InternalError:
		return http.StatusServiceUnavailable, api.Refused(api.ExitUnavailable, "%s", e.Text)
	case errors.As(err, &e):
		return http.StatusBadRequest, api.Refused(api.ExitUnavailable, "%s", e.Text)
	}
	return http.StatusServiceUnavailable, api.Refused(api.ExitUnavailable, "%v", err)
}

func writeControlError(w http.ResponseWriter, code int, e *api.Error) {
	writeJSON(w, code, &api.Error{Exit: e.Exit, Reason: api.Shorten(e.Reason)})
}
