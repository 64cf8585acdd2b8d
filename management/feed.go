package management

import (
	"context"
	"io"
	"net/http"
	"slices"
	"time"

	"warren/management/api"
	"warren/management/limit"
	"warren/management/role"
	"warren/mq"
)

// Feed is what a standby reads from its primary.
type Feed interface {
	// ServeFeed responds to one request, whose size it limits. After an error the response is incomplete.
	ServeFeed(ctx context.Context, request io.Reader, w io.Writer) error
}

const (
	// feedRequestsMax limits concurrent requests; further ones get 429. It leaves room for a standby's new leader
	// while the requests of a frozen one time out.
	feedRequestsMax = 64
	// A standby must read feedChunkBytes within feedStallTimeout, however long the whole response takes.
	feedChunkBytes   = 64 << 10
	feedStallTimeout = 30 * time.Second
)

// serveFeed streams a response to a standby. On failure it aborts the connection.
func (s *Server) serveFeed(w http.ResponseWriter, r *http.Request) {
	// The readiness check tells this to any client too.
	if s.source.Metadata.View().IsPassive() {
		w.Header().Set(api.PassiveHeader, "true")
	}

	o := s.authenticateStandby(w, r)
	if o == nil {
		return
	}
	select {
	case s.feedSlots <- struct{}{}:
		defer func() { <-s.feedSlots }()
	default:
		writeError(w, http.StatusTooManyRequests, "too_many_requests", "too many concurrent requests for the feed; try again")
		return
	}
	limit.Protect(r)
	w.Header().Set("Content-Type", "application/octet-stream")
	w.Header().Set("Cache-Control", "no-store")
	w.Header().Set("X-Accel-Buffering", "no") // nginx would hold the response back
	out := feedWriter{w, http.NewResponseController(w)}
	if err := s.source.Feed.ServeFeed(mq.By(r.Context(), authorOf(r, o.Name)), r.Body, out); err != nil {
		s.log.Debug("a response to a standby was aborted", "user", o.Name, "peer", r.RemoteAddr, "err", err)
		panic(http.ErrAbortHandler) // otherwise the standby would see a complete response
	}
	out.extendDeadline() // for the end of the response
}

// authenticateStandby returns the sender of a request if that user has the tag standby. Otherwise it writes the
// response and returns nil.
func (s *Server) authenticateStandby(w http.ResponseWriter, r *http.Request) (o *operator) {
	user, password, hasPassword := r.BasicAuth()
	switch {
	case s.source.Logins.Importing():
		writeImporting(w)
	case !hasPassword && hasVerifiedCertificate(r):
		o = s.authByCertificate(w, r)
	case !hasPassword:
		writeUnauthorized(w, r, "Login failed")
	case !s.rejectIfPasswordsDisabled(w, r, user):
		o = s.lookUpUser(w, r, user, password)
	}
	if o == nil {
		return nil
	}
	if !o.Has(role.StandbyTag) {
		s.recordLoginFailure(r, o.Name, "the replication feed requires the tag standby, which the user does not have")
		writeUnauthorized(w, r, "Not standby user")
		return nil
	}
	s.recordLogin(r, o.Name)
	return o
}

// feedWriter sends each write at once, and fails if the client stops reading.
type feedWriter struct {
	w       io.Writer
	control *http.ResponseController
}

func (f feedWriter) Write(b []byte) (written int, _ error) {
	for chunk := range slices.Chunk(b, feedChunkBytes) {
		f.extendDeadline()
		n, err := f.w.Write(chunk)
		written += n
		if err != nil {
			return written, err
		}
	}
	return written, f.control.Flush()
}

func (f feedWriter) extendDeadline() {
	_ = f.control.SetWriteDeadline(time.Now().Add(feedStallTimeout)) // on failure the server's default applies
}
