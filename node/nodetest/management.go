package nodetest

import (
	"bytes"
	"fmt"
	"maps"
	"net/http"
	"strings"
	"testing"

	"warren/fsm/meta"
	"warren/management/api"
	ctl "warren/management/client"
	"warren/management/command"
	"warren/test/harness/client"
)

// API returns a client of the node's HTTP port, for a user whose password is its name.
func (r *Node) API(user string) client.API {
	return client.API{URL: r.HTTP, User: user, Password: user, Web: &http.Client{Transport: &http.Transport{DialContext: r.DialContext, DisableKeepAlives: true}}}
}

// RequestAs sends a request as a user whose password is the name followed by "-secret". It returns the
// status, and the body with the headers.
func (r *Node) RequestAs(user, method, path, body string) (code int, response string) {
	r.T.Helper()
	server := r.API(user)
	server.Password += "-secret"
	got := server.Do(r.T, method, path, body)
	return got.StatusCode, fmt.Sprint(string(got.Body), got.Header)
}

// RunCtl runs a ctl command locally on the node, and returns its output.
func (r *Node) RunCtl(name string, options map[string]string, args ...string) (output string, err error) {
	var out bytes.Buffer
	l := command.Line{
		Command: command.Find(name), Args: args, Options: map[string]string{"vhost": "/", "quiet": "false", "silent": "false", "dry-run": "false"},
		Explicit: map[string]bool{}, Nodes: ctl.Nodes{DataDir: r.Config.DataDir, Dialer: r}, In: strings.NewReader(""), Out: &out,
	}
	maps.Copy(l.Options, options)
	for o := range options {
		l.Explicit[o] = true
	}
	err = l.Run(r.T.Context())
	return out.String(), err
}

// ListRows runs a list command and returns its rows.
func ListRows(t *testing.T, n *Node, verb string) []api.Row {
	t.Helper()
	var reply api.Reply
	n.API("guest").Decode(t, 200, "POST", api.ControlPath, api.Request{Verb: verb, VHost: "/"}, &reply)
	return reply.Rows
}

// HTTPCall sends a request without a body, and returns the status and the body of the response.
func (r *Node) HTTPCall(method, path, user string) (int, []byte) {
	r.T.Helper()
	response := r.API(user).Do(r.T, method, path, nil)
	return response.StatusCode, response.Body
}

// ExpectCtl runs a command that must succeed and print want.
func (r *Node) ExpectCtl(want, command string, args ...string) {
	r.T.Helper()
	if out, err := r.RunCtl(command, nil, args...); err != nil || !strings.Contains(out, want) {
		r.T.Fatalf("%s = %q, %v; want %q", command, out, err, want)
	}
}

// SumMetric returns the sum of a metric series over the nodes.
func SumMetric(t *testing.T, nodes []*Node, path, series string) (sum uint64) {
	t.Helper()
	for _, n := range nodes {
		_, b := n.HTTPCall("GET", path, "guest")
		if _, rest, ok := strings.Cut(string(b), "\n"+series+" "); ok {
			var value uint64
			if _, err := fmt.Sscan(rest, &value); err != nil {
				t.Fatal(err)
			}
			sum += value
		}
	}
	return sum
}

// AddUserWithAllPermissions adds a user who may do everything in the default vhost.
func (r *Node) AddUserWithAllPermissions(user meta.UserPut) {
	r.T.Helper()
	for _, op := range []meta.Op{
		user,
		meta.PermissionSet{User: user.Name, VHost: "/", Configure: ".*", Write: ".*", Read: ".*"},
	} {
		if _, err := r.Metadata.Administer(r.T.Context(), op); err != nil {
			r.T.Fatal(err)
		}
	}
}
