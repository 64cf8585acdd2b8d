package node

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"warren/test/harness/client"
)

// auditEvents returns a summary of each line of an audit trail.
func (l *logBuffer) auditEvents(t *testing.T) (events []string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for s := range strings.Lines(l.text.String()) {
		var e struct{ Time, Node, What, Who, Address, Via, VHost, Object, Outcome, Reason string }
		if err := json.Unmarshal([]byte(s), &e); err != nil || e.Time == "" || e.Node != "one" || !strings.HasPrefix(e.Address, "127.0.0.1:") {
			t.Errorf("invalid audit record %s: %v", s, err)
		}
		events = append(events, strings.TrimSpace(fmt.Sprintf("%s %s %s %s|%s %s %s", e.Who, e.Via, e.What, e.VHost, e.Object, e.Outcome, e.Reason)))
	}
	return events
}

// requestAs sends a request as a user whose password is the name followed by "-secret". It returns the
// status, and the body with the headers.
func (r *testNode) requestAs(user, method, path, body string) (code int, response string) {
	r.t.Helper()
	server := r.api(user)
	server.Password += "-secret"
	got := server.Do(r.t, method, path, body)
	return got.StatusCode, fmt.Sprint(string(got.Body), got.Header)
}

// The audit trail records logins, changes, and refusals with their reasons. Clients do not see the reasons.
func TestAuditTrailRecordsActionsAndRefusals(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		var trail logBuffer
		cfg := singleNodeConfig(t, "one")
		cfg.Audit, cfg.DefaultUser, cfg.DefaultPass = &trail, "ann", "ann-secret"
		n := start(t, cfg).awaitReady()
		dial := func(user, vhost string) (*amqp091.Connection, error) {
			return n.connectAs(user+":"+user+"-secret", vhost)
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
			code, response := n.requestAs(r.user, r.method, r.path, r.body)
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
		if got := trail.auditEvents(t); !slices.Equal(got, want) {
			t.Errorf("got\n%s\nwant\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
		}
		if strings.Contains(trail.text.String(), "secret") {
			t.Error("the audit trail contains a password")
		}
		for _, secret := range []string{noUser, pattern} {
			if strings.Contains(clientOutput, secret) {
				t.Errorf("a client response contains %q", secret)
			}
		}
		// Only an administrator can list the reasons, on any node.
		two := start(t, joinConfig(t, "two", n)).awaitReady()
		code, response := two.requestAs("ann", "GET", "/api/warren/refusals?user=bob", "")
		if newerIndex, olderIndex := strings.Index(response, pattern), strings.Index(response, "vhost v not found"); code != 200 || newerIndex < 0 || olderIndex < newerIndex || strings.Contains(response, noUser) {
			t.Errorf("refusals listed for the administrator ann: %d %s", code, response)
		}
		if code, response := two.requestAs("bob", "GET", "/api/warren/refusals", ""); code != 401 || strings.Contains(response, pattern) {
			t.Errorf("refusals listed for the non-administrator bob: %d %s", code, response)
		}
	})
}
