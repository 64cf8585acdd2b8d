package management

import (
	"maps"
	"net/http"
	"testing"
	"time"

	"warren/fsm/meta"
	"warren/internal/simtime"
)

func TestLogoutEndsEveryCopyOfTheSession(t *testing.T) {
	for _, isExternal := range []bool{false, true} {
		simtime.Test(t, func(t *testing.T) {
			b := newBrowser(t)
			b.node.ExternalAuth = isExternal
			b.login("guest")
			other := b.cookies

			b.cookies = map[string]*http.Cookie{}
			b.login("guest")
			first := maps.Clone(b.cookies)
			time.Sleep(2 * sessionAgeMax)
			b.wantStatus(http.StatusOK, "when the cookie is renewed")
			renewed := maps.Clone(b.cookies)
			if w := b.request("DELETE", sessionPath, ""); w.Code != http.StatusNoContent {
				t.Fatalf("logout: %d %s", w.Code, w.Body)
			}

			for _, b.cookies = range []map[string]*http.Cookie{first, renewed} {
				b.wantStatus(http.StatusUnauthorized, "with a copy of the cookie")
			}
			b.cookies = other
			b.wantStatus(http.StatusOK, "in another session of the user")

			time.Sleep(2 * sessionIdleTimeout)
			b.login("guest")
			b.request("DELETE", sessionPath, "")
			logouts := 0
			for s := range b.node.View().Settings() {
				if s.Name != meta.SessionKey && meta.IsSessionSetting(s.Name) {
					logouts++
				}
			}
			if logouts != 1 {
				t.Errorf("%d logouts are stored, want only the one that has not expired", logouts)
			}
		})
	}
}

func TestLogoutDuringAnUpgradeSaysThatItFailed(t *testing.T) {
	b := newBrowser(t)
	b.node.Apply(meta.SetLevel(meta.LevelOldest))
	b.login("guest")
	b.wantStatus(http.StatusOK, "during the upgrade")

	copied := maps.Clone(b.cookies)
	if w := b.request("DELETE", sessionPath, ""); w.Code != http.StatusServiceUnavailable || len(b.cookies) > 0 {
		t.Errorf("logout: %d with %d cookies left, want 503 and none", w.Code, len(b.cookies))
	}

	b.node.Apply(meta.SetLevel(meta.LevelNewest))
	b.cookies = copied
	b.wantStatus(http.StatusUnauthorized, "after the upgrade")
}
