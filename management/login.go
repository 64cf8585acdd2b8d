package management

import (
	"cmp"
	"context"
	"crypto/x509"
	"errors"
	"net/http"
	"strings"
	"time"

	"warren/fsm/meta"
	"warren/management/api"
	"warren/management/command"
	"warren/management/limit"
	"warren/management/resource"
	"warren/management/role"
	"warren/mq"
)

// Logins authenticates the users of the HTTP port.
type Logins interface {
	command.Logins
	// LoginByCertificate authenticates a user by a verified client certificate. c has the client's address.
	LoginByCertificate(ctx context.Context, cert *x509.Certificate, c mq.Credentials) (mq.User, error)
	// SignIn returns the identity provider for single sign-on, or nil.
	SignIn() api.SignIn
	// OwnUsers reports whether the internal backend both authenticates and authorizes users.
	OwnUsers() bool
	// LoopbackUsers may log in only from the node's own machine.
	LoopbackUsers() []string
	// Importing reports whether the node has yet to load the definitions of its configuration.
	Importing() bool
}

const (
	// loginTimeout limits the authentication of a user by the backends.
	loginTimeout = 5 * time.Second
	// currentMetadataTimeout is how long a request waits for current metadata: longer than an election takes.
	currentMetadataTimeout = 3 * time.Second
	// staleReadTimeout is how long a read that tolerates stale metadata waits for current metadata.
	staleReadTimeout = 500 * time.Millisecond
	// staleHeader marks the response to such a read if the wait timed out.
	staleHeader = "Warren-Stale"
)

// operator is the authenticated sender of a request.
type operator = resource.Operator

// requireOperator admits users with a management tag who authenticate by password (HTTP Basic), token
// (Bearer), session or certificate. All others get 401. An internal user is looked up in current metadata; if
// that is unavailable, the response is 503.
func (s *Server) requireOperator(serve func(http.ResponseWriter, *http.Request, *operator)) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		// Call Importing before the login. The login may wait for an election, and then see users that the
		// startup import is about to change.
		importing := s.source.Logins.Importing()
		o := s.authenticate(w, r)
		if o == nil {
			return
		}
		if importing && o.Rights == nil {
			writeImporting(w)
			return
		}
		if !role.HasManagementAccess(&o.User) { // the tags may have been removed since the session began
			writeUnauthorized(w, r, "Not management user")
			return
		}
		limit.Protect(r)
		serve(w, r.WithContext(context.WithValue(r.Context(), userRequestKey{}, true)), o)
	}
}

// requireAPIAccess extends requireOperator with a check of the metadata, for routes on which GET changes
// nothing. The rights of an external user do not come from the metadata, so such a user can read while the
// metadata is stale.
func (s *Server) requireAPIAccess(serve func(http.ResponseWriter, *http.Request, *operator)) http.HandlerFunc {
	return s.requireOperator(func(w http.ResponseWriter, r *http.Request, o *operator) {
		switch {
		case o.Rights == nil: // an internal user, whose login already confirmed that the metadata is current
		case r.Method == http.MethodGet || r.Method == http.MethodHead:
			if s.isStale(r) {
				w.Header().Set(staleHeader, "true")
			}
		default:
			if _, err := s.currentMetadata(r, currentMetadataTimeout); err != nil {
				writeUnavailable(w, "nothing was changed: ", err)
				return
			}
		}
		serve(w, r, o)
	})
}

// currentMetadata confirms the node's metadata for a request.
func (s *Server) currentMetadata(r *http.Request, wait time.Duration) (meta.Current, error) {
	ctx, cancel := context.WithTimeout(r.Context(), wait)
	defer cancel()
	return s.source.Metadata.Current(ctx)
}

// isStale reports whether the node's metadata may lack changes that were acknowledged.
func (s *Server) isStale(r *http.Request) bool {
	_, err := s.currentMetadata(r, staleReadTimeout)
	return err != nil
}

// writeUnavailable responds with 503: the request may succeed later, or on another node.
func writeUnavailable(w http.ResponseWriter, prefix string, err error) {
	_, apiErr := toAPIError(err)
	writeError(w, http.StatusServiceUnavailable, "service_unavailable", prefix+apiErr.Reason)
}

func writeImporting(w http.ResponseWriter) {
	writeError(w, http.StatusServiceUnavailable, "service_unavailable", "this node has not loaded its definitions yet")
}

// writeLookupFailure responds to a request whose user could not be looked up.
func (s *Server) writeLookupFailure(w http.ResponseWriter, user string, err error) {
	s.log.Warn("HTTP login could not be verified", "user", user, "why", failureReason(err))
	writeUnavailable(w, "the user could not be looked up: ", err)
}

// isRefusal reports whether a login error is a definite rejection, as opposed to a backend failure.
func isRefusal(err error) bool {
	var mqErr *mq.Error
	return errors.As(err, &mqErr) && mqErr.Code == mq.AccessRefused && !mqErr.Undecided
}

// authenticate returns the user who sent a request. On failure it writes the response and returns nil.
func (s *Server) authenticate(w http.ResponseWriter, r *http.Request) *operator {
	if user, password, ok := r.BasicAuth(); ok {
		if s.rejectIfPasswordsDisabled(w, r, user) {
			return nil
		}
		return s.authByPassword(w, r, user, password)
	}
	if scheme, token, ok := strings.Cut(r.Header.Get("Authorization"), " "); ok && strings.EqualFold(scheme, "Bearer") { // the scheme is case-insensitive (RFC 9110, section 11.1)
		return s.authByPassword(w, r, "", token)
	}
	if o, found := s.authByExternalSession(w, r); found {
		return o
	}
	if hasSession(r) {
		c, err := s.currentMetadata(r, currentMetadataTimeout)
		if err != nil {
			s.writeLookupFailure(w, "", err)
			return nil
		}
		if o := s.authBySession(c, w, r); o != nil {
			return o
		}
		if o, found := s.authByExternalSession(w, r); found { // the earlier View may have lacked the session key
			return o
		}
	}
	if hasVerifiedCertificate(r) {
		return s.authByCertificate(w, r)
	}
	writeUnauthorized(w, r, "Login failed")
	return nil
}

func hasVerifiedCertificate(r *http.Request) bool {
	return r.TLS != nil && len(r.TLS.VerifiedChains) > 0
}

// rejectIfPasswordsDisabled responds with 401 and returns true if password login is disabled.
func (s *Server) rejectIfPasswordsDisabled(w http.ResponseWriter, r *http.Request, user string) bool {
	if !s.source.API.Restrictions().NoPasswords {
		return false
	}
	const reason = "passwords are not accepted over HTTP (management.disable_basic_auth)"
	s.recordLoginFailure(r, user, reason)
	writeError(w, http.StatusUnauthorized, "not_authorized", reason)
	return true
}

// authByCertificate returns the user named by the client certificate. On failure it writes the response and
// returns nil.
func (s *Server) authByCertificate(w http.ResponseWriter, r *http.Request) *operator {
	ctx, cancel := context.WithTimeout(r.Context(), loginTimeout)
	defer cancel()
	user, err := s.source.Logins.LoginByCertificate(ctx, r.TLS.PeerCertificates[0], clientAddress(r))
	switch {
	case isRefusal(err):
		s.recordLoginFailure(r, "", "by certificate: "+failureReason(err))
		writeUnauthorized(w, r, "Login failed")
		return nil
	case err != nil:
		s.writeLookupFailure(w, "", err)
		return nil
	}
	s.recordLogin(r, user.Name)
	return &operator{User: user}
}

// authByPassword verifies the credentials and records the login. On failure it writes the response and
// returns nil.
func (s *Server) authByPassword(w http.ResponseWriter, r *http.Request, user, password string) *operator {
	o := s.verifyCredentials(w, r, user, password)
	if o != nil {
		s.recordLogin(r, o.Name)
	}
	return o
}

// verifyCredentials authenticates a user without recording a login, as existing sessions require. On failure
// it writes the response and returns nil.
func (s *Server) verifyCredentials(w http.ResponseWriter, r *http.Request, user, password string) *operator {
	o := s.lookUpUser(w, r, user, password)
	if o != nil && !role.HasManagementAccess(&o.User) {
		s.recordLoginFailure(r, o.Name, missingTagReason())
		writeUnauthorized(w, r, "Not management user")
		return nil
	}
	return o
}

// lookUpUser is like verifyCredentials, but accepts a user with any tags.
func (s *Server) lookUpUser(w http.ResponseWriter, r *http.Request, user, password string) *operator {
	ctx, cancel := context.WithTimeout(r.Context(), loginTimeout)
	defer cancel()
	account, err := s.source.Logins.Login(ctx, credentials(r, user, password))
	switch {
	case isRefusal(err):
		s.recordLoginFailure(r, user, failureReason(err))
		s.setSessionCookies(w, r) // otherwise a changed password would be sent with each request, and count as a failed attempt
		writeUnauthorized(w, r, "Login failed")
		return nil
	case err != nil:
		s.writeLookupFailure(w, user, err)
		return nil
	}
	return &operator{User: account}
}

func (s *Server) recordLogin(r *http.Request, user string) {
	s.warnIfProxiedLoopbackUser(r, user)
	s.source.API.Note(mq.Event{Action: mq.ActionLogin, By: authorOf(r, user), Result: mq.EventDone})
}

// recordLoginFailure logs a rejected login and emits its event.
func (s *Server) recordLoginFailure(r *http.Request, user, reason string) {
	s.log.Warn("HTTP login refused", "user", user, "peer", r.RemoteAddr, "why", reason)
	s.source.API.Note(mq.Event{Action: mq.ActionLogin, By: authorOf(r, user), Result: mq.EventRefused, Reason: reason})
}

// missingTagReason returns the reason for rejecting a valid user without a management tag.
func missingTagReason() string { return "the user has none of the tags " + role.AccessTags() }

func authorOf(r *http.Request, user string) mq.Author {
	return mq.Author{User: user, Address: r.RemoteAddr, Via: "http"}
}

// failureReason returns the detailed reason of an error, which is for operators only.
func failureReason(err error) string {
	var mqErr *mq.Error
	if errors.As(err, &mqErr) {
		return cmp.Or(mqErr.Why, mqErr.Text)
	}
	return err.Error()
}

// challenge names RabbitMQ's realm. Monitoring tools store their password under it, and send it for no other.
const challenge = `Basic realm="RabbitMQ Management"`

// writeUnauthorized responds with 401. It omits WWW-Authenticate for the web UI, because the browser would
// open a dialog on top of the login form.
func writeUnauthorized(w http.ResponseWriter, r *http.Request, reason string) {
	if r.Header.Get(api.PageHeader) == "" {
		w.Header().Set("WWW-Authenticate", challenge)
	}
	writeError(w, http.StatusUnauthorized, "not_authorized", reason)
}

// writeError writes an error response in RabbitMQ's format.
func writeError(w http.ResponseWriter, code int, errorName, reason string) {
	writeJSON(w, code, struct {
		Error  string `json:"error"`
		Reason string `json:"reason"`
	}{errorName, reason})
}
