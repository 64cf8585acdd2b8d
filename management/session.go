package management

import (
	"cmp"
	"context"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"encoding/binary"
	"encoding/json"
	"errors"
	"net/http"
	"slices"
	"time"

	"warren/fsm/meta"
	"warren/mq"
)

// A web UI login gets a cookie, so that the password is not sent with each request. The cookie holds the user
// name, the expiry and an ID, authenticated by a MAC. Any node can verify it, so nodes store only the sessions
// that have ended (logout.go), and a session survives the loss of a node.
//
// The MAC key is derived from two values in the replicated metadata: a random key that the first login
// creates, and the hash of the password used to log in. Forging a cookie therefore requires read access to
// the metadata, which holds everything that the cookie protects. A session ends when its password becomes
// invalid, even if the user is deleted and recreated, because a new password has another salt. The user's
// rights are looked up on each request.
//
// The random key is a setting that operators cannot see: they can read only global parameters and limits,
// whose names have a prefix.

// sessionPath is the route for web UI login and logout.
const sessionPath = "/api/warren/session"

const (
	// sessionIdleTimeout is how long a session lasts after its last use, unless a timeout is configured.
	sessionIdleTimeout = 8 * time.Hour
	// sessionAgeMax is the age at which a cookie is reissued.
	sessionAgeMax    = time.Hour
	sessionKeyBytes  = 32
	loginBytesMax    = 32 << 10 // a password may be a token
	sessionHeadBytes = 1 + 8    // flags, and the expiry as Unix time
	sessionIsLocal   = 1        // flag: the session was started by a local client
	sessionHasID     = 2        // flag: the ID follows the head
)

// serveLogin verifies a user name and password, and starts a session.
func (s *Server) serveLogin(w http.ResponseWriter, r *http.Request) {
	var login struct{ Username, Password string }
	if err := json.NewDecoder(http.MaxBytesReader(w, r.Body, loginBytesMax)).Decode(&login); err != nil {
		writeError(w, http.StatusBadRequest, "not_json", "the body must be {\"username\": …, \"password\": …}: "+err.Error())
		return
	}
	if provider := s.source.Logins.SignIn(); provider != nil && !provider.Passwords() {
		writeError(w, http.StatusUnauthorized, "not_authorized", "password login is disabled (management.oauth_disable_basic_auth): log in through the identity provider")
		return
	}
	if s.rejectIfPasswordsDisabled(w, r, login.Username) {
		return
	}
	o := s.authByPassword(w, r, login.Username, login.Password)
	if o == nil {
		return
	}
	key, err := s.ensureSessionKey(r.Context())
	if err != nil {
		s.log.Warn("failed to start a session", "user", o.Name, "err", err)
		writeError(w, http.StatusServiceUnavailable, "service_unavailable", "failed to start a session: "+err.Error())
		return
	}
	// An external backend may have a user of the same name, or may have verified this user's password.
	if o.Rights == nil && o.Hash != "" && s.source.Logins.OwnUsers() {
		s.issueSession(w, r, key, o.User, s.newSessionID())
	} else {
		s.issueExternalSession(w, r, key, externalSession{User: login.Username, Password: login.Password}, &o.User)
	}
	writeJSON(w, http.StatusOK, map[string]any{"name": o.Name, "tags": o.Tags})
}

// ensureSessionKey returns the random part of the MAC key, and creates it on the first login.
func (s *Server) ensureSessionKey(ctx context.Context) (string, error) {
	if key, ok := s.source.Metadata.View().Setting(meta.SessionKey); ok {
		return key, nil
	}
	ctx, cancel := context.WithTimeout(ctx, loginTimeout)
	defer cancel()
	c, err := s.source.Metadata.Current(ctx) // needs current metadata, because creating a second key would end all sessions
	if err != nil {
		return "", err
	}
	if key, ok := c.View().Setting(meta.SessionKey); ok {
		return key, nil
	}
	b := make([]byte, sessionKeyBytes)
	rand.Read(b)
	if _, err := s.source.Metadata.Administer(ctx, meta.SettingPut{Name: meta.SessionKey, Value: base64.RawStdEncoding.EncodeToString(b)}); err != nil {
		return "", err
	}
	key, ok := s.source.Metadata.View().Setting(meta.SessionKey) // another node's key, if that was committed first
	if !ok {
		return "", errors.New("the session key is missing from the cluster's metadata; try again")
	}
	return key, nil
}

func (s *Server) issueSession(w http.ResponseWriter, r *http.Request, key string, u mq.User, id string) {
	timeout := s.source.API.Restrictions().SessionTimeout
	var flags byte
	if clientAddress(r).Loopback {
		flags |= sessionIsLocal
	}
	if id != "" {
		flags |= sessionHasID
	}
	payload := append([]byte{flags}, binary.BigEndian.AppendUint64(nil, uint64(s.now().Add(cmp.Or(timeout, sessionIdleTimeout)).Unix()))...)
	payload = append(payload, id+u.Name...)
	s.setSessionCookies(w, r, base64.RawURLEncoding.EncodeToString(append(payload, sessionMAC(key, u.Hash, timeout, payload)...)))
}

// sessionMAC returns the MAC of a session cookie. It covers the configured timeout, so that changing the
// timeout ends existing sessions.
func sessionMAC(key, hash string, timeout time.Duration, payload []byte) []byte {
	userKey := hmac.New(sha256.New, []byte(key))
	userKey.Write([]byte(hash))
	if timeout > 0 {
		userKey.Write([]byte(" " + timeout.String()))
	}
	m := hmac.New(sha256.New, userKey.Sum(nil))
	m.Write(payload)
	return m.Sum(nil)
}

// internalSession is the content of a genuine cookie.
type internalSession struct {
	user    mq.User
	id      string
	until   time.Time
	isLocal bool
}

// readSession returns the session in a request's cookie, if that is genuine and its password is still valid.
func (s *Server) readSession(v *meta.View, r *http.Request) (session internalSession, ok bool) {
	key, hasKey := v.Setting(meta.SessionKey)
	c, err := r.Cookie(s.sessionCookieName(0))
	if !hasKey || err != nil {
		return session, false
	}
	b, err := base64.RawURLEncoding.DecodeString(c.Value)
	if err != nil || len(b) <= sessionHeadBytes+sha256.Size {
		return session, false
	}

	payload, mac := b[:len(b)-sha256.Size], b[len(b)-sha256.Size:]
	flags, name := payload[0], string(payload[sessionHeadBytes:])
	if flags&sessionHasID != 0 && len(name) > sessionIDBytes {
		session.id, name = name[:sessionIDBytes], name[sessionIDBytes:]
	}
	u := v.User(name)
	if u == nil {
		return session, false
	}

	session.user = mq.User{Name: u.Name, Tags: u.Tags}
	session.until, session.isLocal = time.Unix(int64(binary.BigEndian.Uint64(payload[1:])), 0), flags&sessionIsLocal != 0
	for _, p := range v.Passwords(u, s.now().UnixMilli()) {
		if p.Hash != "" && hmac.Equal(mac, sessionMAC(key, p.Hash, s.source.API.Restrictions().SessionTimeout, payload)) {
			session.user.Hash = p.Hash
		}
	}
	return session, session.user.Hash != ""
}

// authBySession returns the user of a request's session, or nil if it has no valid session.
func (s *Server) authBySession(current meta.Current, w http.ResponseWriter, r *http.Request) *operator {
	v, restrictions := current.View(), s.source.API.Restrictions()
	session, ok := s.readSession(v, r)
	if !ok || hasEnded(v, session.id) || !s.source.Logins.OwnUsers() || restrictions.NoPasswords {
		return nil
	}

	// Sessions of loopback users, and those started locally, are valid only from this machine.
	localOnly := session.isLocal || slices.Contains(s.source.Logins.LoopbackUsers(), session.user.Name)
	timeLeft := session.until.Sub(s.now())
	if timeLeft <= 0 || localOnly && !clientAddress(r).Loopback {
		return nil
	}

	if restrictions.SessionTimeout == 0 && timeLeft < sessionIdleTimeout-sessionAgeMax {
		key, _ := v.Setting(meta.SessionKey)
		s.issueSession(w, r, key, session.user, session.id)
	}
	return &operator{User: session.user}
}
