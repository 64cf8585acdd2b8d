package protocols

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"testing"

	"warren/fsm/meta"
	"warren/mq"
	"warren/node/nodetest"
	"warren/node/settings"
)

func TestExternalUsersAreRestrictedUnderEverySpelling(t *testing.T) {
	backend := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "allow") }))
	defer backend.Close()
	cfg := nodetest.SingleNodeConfig(t, "spellings")
	cfg.AuthBackends = []settings.AuthStep{{Authn: settings.AuthHTTP}}
	cfg.HTTPLogins.User, cfg.HTTPLogins.VHost, cfg.HTTPLogins.Resource, cfg.HTTPLogins.Topic = backend.URL, backend.URL, backend.URL, backend.URL
	n := nodetest.Start(t, cfg).AwaitReady()
	for _, op := range []meta.Op{meta.UserPut{Name: "ann"}, meta.SettingPut{Name: meta.UserLimitsSetting("ann"), Value: `{"max-connections":1}`}} {
		if _, err := n.Metadata.Administer(t.Context(), op); err != nil {
			t.Fatal(err)
		}
	}
	for user, admitted := range map[string]bool{"ann": true, "BOB": true, "ANN": false, "guest": false, "Guest": false} {
		if _, err := n.Source.Logins.Login(t.Context(), mq.Credentials{Mechanism: "PLAIN", User: user, Password: "p"}); (err == nil) != admitted {
			t.Errorf("%s from another machine: %v", user, err)
		}
	}
}
