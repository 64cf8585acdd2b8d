package management

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"time"

	"warren/fsm/meta"
)

// A logout stores the ID of its session in the metadata, so that no node accepts a copy of its cookies. The setting holds
// the time by which those have all expired, and the user. A later logout deletes it.

const (
	sessionIDBytes = 16
	// logoutsPerUserMax bounds the settings that one user can cause.
	logoutsPerUserMax = 1000
	// prunedLogoutsMax bounds the deletions that one logout commits.
	prunedLogoutsMax = 100
)

// newSessionID returns "" while the cluster may have nodes that cannot read a cookie with an ID.
func (s *Server) newSessionID() string {
	if s.source.Metadata.View().Level() < meta.LevelSessionIDs {
		return ""
	}
	return rand.Text()[:sessionIDBytes]
}

// hasEnded reports whether a session has logged out. One without an ID could not, so it ends with the upgrade.
func hasEnded(v *meta.View, id string) bool {
	if id == "" {
		return v.Level() >= meta.LevelSessionIDs
	}
	_, isEnded := v.Setting(meta.EndedSessionPrefix + id)
	return isEnded
}

// serveLogout removes the cookies in any case. It responds with 503 if a copy of them may still be valid.
func (s *Server) serveLogout(w http.ResponseWriter, r *http.Request) {
	s.setSessionCookies(w, r)
	if err := s.endSession(r); err != nil {
		writeUnavailable(w, "the session could not be ended on the server: ", err)
		return
	}
	w.WriteHeader(http.StatusNoContent)
}

func (s *Server) endSession(r *http.Request) error {
	if !hasSession(r) {
		return nil
	}

	ctx, cancel := context.WithTimeout(r.Context(), loginTimeout)
	defer cancel()
	current, err := s.source.Metadata.Current(ctx)
	if err != nil {
		return err
	}

	v := current.View()
	id, user, found := s.identifySession(v, r)
	switch {
	case !found || hasEnded(v, id):
		return nil
	case id == "" || v.Level() < meta.LevelSessionIDs:
		return errors.New("the cluster has not finished its upgrade")
	}

	ops, err := s.pruneLogouts(v, user)
	if err != nil {
		return err
	}

	// A request that is under way may still renew the cookie, on a node whose clock differs.
	expiry := s.now().Add(cmp.Or(s.source.API.Restrictions().SessionTimeout, sessionIdleTimeout) + time.Hour)
	_, err = s.source.Metadata.AdministerAll(ctx, append(ops, meta.SettingPut{Name: meta.EndedSessionPrefix + id, Value: fmt.Sprintf("%d %s", expiry.Unix(), user)}))
	return err
}

func (s *Server) identifySession(v *meta.View, r *http.Request) (id, user string, found bool) {
	if session, ok := s.readExternalSession(v, r); ok {
		return session.ID, session.Name, true
	}
	session, ok := s.readSession(v, r)
	return session.id, session.user.Name, ok
}

// pruneLogouts returns the deletions of expired logouts, or an error if a user has too many others.
func (s *Server) pruneLogouts(v *meta.View, user string) (deletions []meta.Op, err error) {
	ofUser, now := 0, s.now().Unix()
	for setting := range v.SettingsWith(meta.EndedSessionPrefix) {
		expiryText, owner, _ := strings.Cut(setting.Value, " ")
		expiry, _ := strconv.ParseInt(expiryText, 10, 64) // written by endSession
		switch {
		case expiry < now && len(deletions) < prunedLogoutsMax:
			deletions = append(deletions, meta.SettingDelete{Name: setting.Name})
		case expiry >= now && owner == user:
			ofUser++
		}
	}

	if ofUser >= logoutsPerUserMax {
		return nil, fmt.Errorf("this user has logged out %d times within the lifetime of a session; a new password ends all sessions", ofUser)
	}
	return deletions, nil
}
