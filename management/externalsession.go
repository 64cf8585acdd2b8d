package management

import (
	"cmp"
	"crypto/aes"
	"crypto/cipher"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"warren/fsm/meta"
	"warren/mq"
)

// externalSession is the session of a user of an external backend: the credentials that are sent to the
// backend on each request. The browser stores it in cookies, encrypted with a key derived from the session
// key, so that any node can continue it.
type externalSession struct {
	User     string `json:",omitempty"` // empty for a token
	Password string
	ID       string `json:",omitempty"` // see newSessionID
	Name     string `json:",omitempty"` // of the user, as the backend has it
	Until    int64  // the Unix time at which the session ends
	// Timeout is the configured session timeout at login. If it is set, Until is never extended.
	Timeout time.Duration `json:",omitempty"`
	// Renewal is the refresh token, which is used from the Unix time RenewAt on.
	Renewal string `json:",omitempty"`
	RenewAt int64  `json:",omitempty"`
}

const (
	// cookieBytesMax limits the value of one cookie; browsers allow 4096 bytes including the name and
	// attributes.
	cookieBytesMax = 3800
	cookiePartsMax = 8
)

func (s *Server) issueExternalSession(w http.ResponseWriter, r *http.Request, key string, session externalSession, user *mq.User) {
	session.ID, session.Name = cmp.Or(session.ID, s.newSessionID()), user.Name
	if session.Timeout == 0 {
		session.Timeout = s.source.API.Restrictions().SessionTimeout
		session.Until = s.now().Add(cmp.Or(session.Timeout, sessionIdleTimeout)).Unix()
	}
	if user.Rights != nil && session.Renewal != "" {
		tokenExpiry := user.Rights.Until()
		session.RenewAt = s.source.Metadata.Clock().FromLocal(tokenExpiry).Add(-min(renewBefore, time.Until(tokenExpiry)/3)).Unix()
	}
	text := encryptCookie(key, session)
	parts := []string{""} // part 0 is the cookie of an internal user's session
	for len(text) > 0 {
		n := min(len(text), cookieBytesMax)
		parts, text = append(parts, text[:n]), text[n:]
	}
	if len(parts) > cookiePartsMax {
		s.log.Warn("failed to start a session: the token is too large for browser cookies", "bytes", len(session.Password), "peer", r.RemoteAddr)
		return
	}
	s.setSessionCookies(w, r, parts...)
}

// readExternalSession returns the session in a request's cookies, if those are genuine.
func (s *Server) readExternalSession(v *meta.View, r *http.Request) (session externalSession, ok bool) {
	var text string
	for i := 1; i < cookiePartsMax; i++ {
		c, err := r.Cookie(s.sessionCookieName(i))
		if err != nil {
			break
		}
		text += c.Value
	}

	key, hasKey := v.Setting(meta.SessionKey)
	ok = hasKey && text != "" && decryptCookie(key, text, &session)
	return session, ok
}

// authByExternalSession authenticates a request by a session that holds a password or token. If found is true
// and o is nil, it has written the error response.
func (s *Server) authByExternalSession(w http.ResponseWriter, r *http.Request) (o *operator, found bool) {
	v := s.source.Metadata.View()
	session, ok := s.readExternalSession(v, r)
	if !ok || hasEnded(v, session.ID) {
		return nil, false
	}

	key, _ := v.Setting(meta.SessionKey)
	timeLeft := time.Unix(session.Until, 0).Sub(s.now())
	if restrictions := s.source.API.Restrictions(); timeLeft <= 0 || session.Timeout != restrictions.SessionTimeout || session.User != "" && restrictions.NoPasswords {
		return nil, false
	}
	renewed := s.renewToken(r, &session)
	if o = s.verifyCredentials(w, r, session.User, session.Password); o != nil && (renewed || session.Timeout == 0 && timeLeft < sessionIdleTimeout-sessionAgeMax) {
		s.issueExternalSession(w, r, key, session, &o.User)
	}
	return o, true
}

func encryptCookie(key string, v any) string {
	b, err := json.Marshal(v)
	if err != nil {
		panic(err) // v is always an encodable struct
	}
	return base64.RawURLEncoding.EncodeToString(cookieCipher(key).Seal(nil, nil, b, nil))
}

// decryptCookie decodes text into dst, and reports whether it came from encryptCookie with the same key.
func decryptCookie(key, text string, dst any) bool {
	b, err := base64.RawURLEncoding.DecodeString(text)
	if err != nil {
		return false
	}
	b, err = cookieCipher(key).Open(nil, nil, b, nil)
	return err == nil && json.Unmarshal(b, dst) == nil
}

func cookieCipher(key string) cipher.AEAD {
	kdf := hmac.New(sha256.New, []byte(key))
	kdf.Write([]byte("kept"))
	block, err := aes.NewCipher(kdf.Sum(nil))
	if err != nil {
		panic(err) // the key length is valid
	}
	a, err := cipher.NewGCMWithRandomNonce(block)
	if err != nil {
		panic(err)
	}
	return a
}

// setSessionCookies stores values in the session cookies, and deletes the cookies that are no longer used.
func (s *Server) setSessionCookies(w http.ResponseWriter, r *http.Request, values ...string) {
	for i := range cookiePartsMax {
		name := s.sessionCookieName(i)
		if i < len(values) && values[i] != "" {
			http.SetCookie(w, sessionCookie(r, name, values[i], int(cmp.Or(s.source.API.Restrictions().SessionTimeout, sessionIdleTimeout).Seconds())))
		} else if _, err := r.Cookie(name); err == nil {
			http.SetCookie(w, sessionCookie(r, name, "", -1))
			if basePath(r) != "/" { // the browser also sends a session that was started at the root path
				http.SetCookie(w, sessionCookie(withBase(r, "/"), name, "", -1))
			}
		}
	}
}

// sessionPrefix is the prefix of all session cookie names.
const sessionPrefix = "warren-"

// hasSession reports whether a request may have a session. It matches only the prefix, because the full name
// is unknown while the node has no metadata.
func hasSession(r *http.Request) bool {
	return slices.ContainsFunc(r.Cookies(), func(c *http.Cookie) bool { return strings.HasPrefix(c.Name, sessionPrefix) })
}

// sessionCookieName includes a hash of the cluster ID, because a browser shares cookies among all ports of a
// host, which may run several clusters.
func (s *Server) sessionCookieName(part int) string {
	sum := sha256.Sum256([]byte(s.source.Metadata.View().ClusterID()))
	name := sessionPrefix + base64.RawURLEncoding.EncodeToString(sum[:6])
	if part > 0 {
		name += "-" + strconv.Itoa(part)
	}
	return name
}

func sessionCookie(r *http.Request, name, value string, seconds int) *http.Cookie {
	return &http.Cookie{
		Name: name, Value: value, MaxAge: seconds,
		Path: basePath(r), HttpOnly: true, Secure: usesHTTPS(r), SameSite: http.SameSiteStrictMode,
	}
}
