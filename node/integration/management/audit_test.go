package management

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"warren/node/nodetest"
	"warren/test/harness/client"
)

// The audit trail records logins, changes, and refusals with their reasons. Clients do not see the reasons.
func TestAuditTrailRecordsActionsAndRefusals(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		var trail nodetest.LogBuffer
		cfg := nodetest.SingleNodeConfig(t, "one")
		cfg.Audit, cfg.DefaultUser, cfg.DefaultPass = &trail, "ann", "ann-secret"
		n := nodetest.Start(t, cfg).AwaitReady()
		dial := func(user, vhost string) (*amqp091.Connection, error) {
			return n.ConnectAs(user+":"+user+"-secret", vhost)
		}
		clientOutput := ""
		for _, r := range []struct {
			user, method, path, body string
			code                     int
		}{
			{"ann", "PUT", "/api/users/bob", `{"password":"bob-secret","tags":"management"}`, 201},
			{"ann", "PUT", "/api/permissions/%2f/bob", `{"configure":"^bob","write":"","read":""}`, 201},
			{"bob", "PUT", "/api/vhosts/v", "", 401},
			{"eve", "GET", "/api/overview", "", 401},
		} {
			code, response := n.RequestAs(r.user, r.method, r.path, r.body)
			if clientOutput += response; code != r.code {
				t.Errorf("%+v: unexpected response %d %s", r, code, response)
			}
		}
		_, err := dial("bob", "v")
		clientOutput += fmt.Sprint(err)
		c, err := dial("bob", "/")
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		for _, queue := range []string{"bobs", "anns"} {
			ch := client.Open(t, c)
			_, err := ch.QueueDeclare(queue, true, false, false, false, nil)
			clientOutput += fmt.Sprint(err)
		}
		const noUser, pattern = "internal: the user does not exist", "the user's configure permission is '^bob', which does not match 'anns'"
		want := []string{
			"ann http login | ok", "ann http user.put |bob ok", "ann http request |PUT /api/users/bob ok",
			"ann http permission.set /|bob ok", "ann http request /|PUT /api/permissions///bob ok",
			"bob http login | ok", "bob http request v|PUT /api/vhosts/v refused Not administrator user",
			"eve http login | refused " + noUser,
			"bob amqp connection.open v| refused vhost v not found",
			"bob amqp login /| ok", "bob amqp queue.declare /|bobs ok", "bob amqp queue.declare /|anns refused " + pattern,
		}
		if got := trail.AuditEvents(t); !slices.Equal(got, want) {
			t.Errorf("got\n%s\nwant\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
		}
		if strings.Contains(trail.Text.String(), "secret") {
			t.Error("the audit trail contains a password")
		}
		for _, secret := range []string{noUser, pattern} {
			if strings.Contains(clientOutput, secret) {
				t.Errorf("a client response contains %q", secret)
			}
		}
		// Only an administrator can list the reasons, on any node.
		two := nodetest.Start(t, nodetest.JoinConfig(t, "two", n)).AwaitReady()
		code, response := two.RequestAs("ann", "GET", "/api/warren/refusals?user=bob", "")
		if newerIndex, olderIndex := strings.Index(response, pattern), strings.Index(response, "vhost v not found"); code != 200 || newerIndex < 0 || olderIndex < newerIndex || strings.Contains(response, noUser) {
			t.Errorf("refusals listed for the administrator ann: %d %s", code, response)
		}
		if code, response := two.RequestAs("bob", "GET", "/api/warren/refusals", ""); code != 401 || strings.Contains(response, pattern) {
			t.Errorf("refusals listed for the non-administrator bob: %d %s", code, response)
		}
	})
}
