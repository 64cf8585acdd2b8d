package management

import (
	"context"
	"crypto/rand"
	"net/http"
	"net/url"
	"strings"
	"time"

	"warren/fsm/meta"
	"warren/management/api"
	"warren/management/role"
)

const (
	// signInPath starts a login at the identity provider.
	signInPath = sessionPath + "/provider"
	// signInCallbackPath is the redirect URI. It is the same as RabbitMQ's, so existing provider configurations
	// work.
	signInCallbackPath = "/js/oidc-oauth/login-callback.html"
	// signInTimeout limits the time that a user may spend at the provider.
	signInTimeout = 10 * time.Minute
	// renewBefore is how long before its expiry a token is renewed. If a third of the token's remaining
	// lifetime is shorter, that is used instead.
	renewBefore = time.Minute
)

// pendingSignIn is the state that the browser stores in a cookie while the user logs in at the provider.
type pendingSignIn struct {
	// Back is the redirect URI, State the OAuth 2 state parameter, and Proof the PKCE code verifier.
	Back, State, Proof string
	Place              string // URL fragment of the web UI to return to
}

// asWebUIRequest returns r as if the web UI had sent it. A browser that follows a redirect sends neither the
// scheme nor the base path.
func (pending *pendingSignIn) asWebUIRequest(r *http.Request) *http.Request {
	scheme, _, _ := strings.Cut(pending.Back, "//")
	r = r.Clone(r.Context())
	r.Header.Set(api.PageHeader, scheme)
	if redirectURI, err := url.Parse(pending.Back); err == nil {
		r = withBase(r, strings.TrimSuffix(redirectURI.EscapedPath(), signInCallbackPath)+"/")
	}
	return r
}

func (s *Server) signInCookie(r *http.Request, value string, seconds int) *http.Cookie {
	c := sessionCookie(r, s.sessionCookieName(0)+"-begun", value, seconds)
	c.SameSite = http.SameSiteLaxMode // the provider redirects the browser back from another site
	return c
}

// serveLoginMethods reports the enabled login methods to the web UI.
func (s *Server) serveLoginMethods(w http.ResponseWriter, _ *http.Request) {
	provider := s.source.Logins.SignIn()
	passwords := (provider == nil || provider.Passwords()) && !s.source.API.Restrictions().NoPasswords
	writeJSON(w, http.StatusOK, map[string]bool{"provider": provider != nil, "password": passwords})
}

// serveSignIn redirects the browser to the identity provider. The browser supplies the web UI's URL, because
// a proxy may have changed it.
func (s *Server) serveSignIn(w http.ResponseWriter, r *http.Request) {
	provider := s.source.Logins.SignIn()
	uiURL, err := url.Parse(r.URL.Query().Get("from"))
	if provider == nil || err != nil || uiURL.Host == "" || uiURL.Scheme != "https" && uiURL.Scheme != "http" {
		writeError(w, http.StatusBadRequest, "bad_request", "OAuth 2 login requires management.oauth_enabled = true, and the URL of the web UI in the parameter 'from'")
		return
	}
	page := uiURL.Scheme + "://" + uiURL.Host + strings.TrimSuffix(uiURL.EscapedPath(), "/")
	pending := pendingSignIn{Back: page + signInCallbackPath, State: rand.Text(), Proof: rand.Text() + rand.Text(), Place: uiURL.EscapedFragment()}
	ctx, cancel := context.WithTimeout(r.Context(), loginTimeout)
	defer cancel()
	key, err := s.ensureSessionKey(ctx)
	var address string
	if err == nil {
		address, err = provider.Begin(ctx, pending.Back, pending.State, pending.Proof)
	}
	if err != nil {
		s.failSignIn(w, r, err)
		return
	}
	http.SetCookie(w, s.signInCookie(pending.asWebUIRequest(r), encryptCookie(key, pending), int(signInTimeout.Seconds())))
	redirect(w, r, address)
}

// serveSignInCallback handles the provider's redirect, and exchanges the code for a token.
func (s *Server) serveSignInCallback(w http.ResponseWriter, r *http.Request) {
	provider, q := s.source.Logins.SignIn(), r.URL.Query()
	key, _ := s.source.Metadata.View().Setting(meta.SessionKey)
	var pending pendingSignIn
	c, err := r.Cookie(s.signInCookie(r, "", 0).Name)
	if err != nil || provider == nil || key == "" || !decryptCookie(key, c.Value, &pending) || pending.State == "" || pending.State != q.Get("state") {
		redirect(w, r, "/?login=again") // the login expired, or was not started here
		return
	}
	http.SetCookie(w, s.signInCookie(pending.asWebUIRequest(r), "", -1))
	if errorCode := q.Get("error"); errorCode != "" {
		s.recordLoginFailure(r, "", "the identity provider returned "+errorCode+": "+q.Get("error_description"))
		redirect(w, r, "/?login=refused")
		return
	}
	ctx, cancel := context.WithTimeout(r.Context(), loginTimeout)
	defer cancel()
	session := externalSession{}
	if session.Password, session.Renewal, err = provider.Finish(ctx, pending.Back, q.Get("code"), pending.Proof); err != nil {
		s.failSignIn(w, r, err)
		return
	}
	user, err := s.source.Logins.Login(ctx, credentials(r, "", session.Password))
	if err != nil && !isRefusal(err) {
		s.failSignIn(w, r, err)
		return
	}
	if err != nil {
		s.recordLoginFailure(r, "", failureReason(err))
		redirect(w, r, "/?login=refused")
		return
	}
	if !role.HasManagementAccess(&user) {
		s.recordLoginFailure(r, user.Name, missingTagReason())
		redirect(w, r, "/?login=untagged")
		return
	}
	s.recordLogin(r, user.Name)
	s.issueExternalSession(w, pending.asWebUIRequest(r), key, session, &user)
	redirect(w, r, "/#"+pending.Place)
}

// failSignIn redirects to the login form after an error that the user did not cause.
func (s *Server) failSignIn(w http.ResponseWriter, r *http.Request, err error) {
	s.log.Warn("OAuth 2 login failed", "peer", r.RemoteAddr, "err", err)
	redirect(w, r, "/?login=failed")
}

func redirect(w http.ResponseWriter, r *http.Request, location string) {
	w.Header().Set("Cache-Control", "no-store")
	w.Header().Set("Referrer-Policy", "no-referrer") // the URL may contain an authorization code
	http.Redirect(w, r, location, http.StatusSeeOther)
}

// renewToken refreshes a session's token if that is due. On failure the old token stays valid until it
// expires.
func (s *Server) renewToken(r *http.Request, session *externalSession) (renewed bool) {
	provider := s.source.Logins.SignIn()
	if provider == nil || session.Renewal == "" || s.now().Unix() < session.RenewAt {
		return false
	}
	ctx, cancel := context.WithTimeout(r.Context(), loginTimeout)
	defer cancel()
	token, nextRenewal, err := provider.Renew(ctx, session.Renewal)
	if err != nil {
		s.log.Warn("failed to renew the OAuth 2 token of a session", "peer", r.RemoteAddr, "err", err)
		return false
	}
	session.Password, session.Renewal = token, nextRenewal
	return true
}
