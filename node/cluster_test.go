package node

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"warren/fsm/meta"
	"warren/management/api"
	"warren/mq"
	"warren/node/groups"
)

// joinConfig returns the configuration of a node that joins the given nodes.
func joinConfig(t *testing.T, name string, members ...*testNode) Config {
	cfg := singleNodeConfig(t, name)
	cfg.BootstrapExpect = 0
	for _, n := range members {
		cfg.Join, cfg.Network = append(cfg.Join, n.address()), n.cfg.Network
	}
	return cfg
}

// voters returns the voters of a group according to its leader, or nil if none of the nodes leads it.
func voters(t *testing.T, nodes []*testNode, id mq.GroupID) (out []string) {
	t.Helper()
	for _, n := range nodes {
		g := n.groups.Get(id)
		if g == nil {
			continue
		}
		if _, leads := g.LeadingTerm(); !leads {
			continue
		}
		servers, _, err := g.Servers()
		if err != nil {
			t.Fatal(err)
		}
		for _, s := range servers {
			if s.Voter {
				out = append(out, s.ID)
			}
		}
		return out
	}
	return nil
}

func TestGrowFromOneToFourNodes(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		one := start(t, singleNodeConfig(t, "one")).awaitReady()
		ch := one.channel()
		declare(t, ch, "kept")
		for i := range 20 {
			publish(t, ch, "kept", fmt.Sprint(i))
		}
		nodes := []*testNode{one, start(t, joinConfig(t, "two", one)), start(t, joinConfig(t, "three", one))}
		for _, n := range nodes {
			n.awaitReady()
		}
		queueGroups := []mq.GroupID{1, 2}
		await(t, "three voters in every group", func() bool {
			for _, id := range append([]mq.GroupID{groups.Metadata}, queueGroups...) {
				if len(voters(t, nodes, id)) != 3 {
					return false
				}
			}
			return true
		})
		four := start(t, joinConfig(t, "four", nodes[1], nodes[2])).awaitReady()
		nodes = append(nodes, four)
		await(t, "node four to vote in the metadata group", func() bool { return slices.Contains(voters(t, nodes, groups.Metadata), four.cluster.ID()) })
		for _, n := range nodes {
			if s := n.status(); len(s.Members) != 4 || s.ClusterID != one.status().ClusterID || slices.ContainsFunc(s.Members, func(m api.Member) bool { return !m.Alive }) {
				t.Errorf("status of %s = %+v, want 4 live members of one cluster", n.cfg.Name, s)
			}
		}

		// Stop the first node, which originally had all data. Nothing may be lost.
		fourCh := four.channel()
		one.stop()
		for i := range 20 {
			if got := getBody(t, fourCh, "kept"); got != fmt.Sprint(i) {
				t.Fatalf("message %d is %q", i, got)
			}
		}
		declare(t, fourCh, "new")
		publish(t, fourCh, "new", "x")
		one = start(t, one.cfg).awaitReady()
		if got := getBody(t, one.channel(), "new"); got != "x" {
			t.Errorf("body = %q, want x", got)
		}
	})
}

func (r *testNode) httpCall(method, path, user string) (int, []byte) {
	r.t.Helper()
	response := r.api(user).Do(r.t, method, path, nil)
	return response.StatusCode, response.Body
}

func TestConnectionsListedAndClosedClusterWide(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		one := start(t, singleNodeConfig(t, "one")).awaitReady()
		two := start(t, joinConfig(t, "two", one)).awaitReady()
		connOne, connTwo := one.dial("here"), two.dial("there")
		closed := connTwo.NotifyClose(make(chan *amqp091.Error, 1))
		listConnections := func(n *testNode) (names []string) {
			code, body := n.httpCall("GET", "/api/connections/", "guest")
			var got []struct {
				Node             string `json:"node"`
				ClientProperties struct {
					Name string `json:"connection_name"`
				} `json:"client_properties"`
			}
			if err := json.Unmarshal(body, &got); err != nil || code != 200 {
				t.Fatal(code, string(body), err)
			}
			for _, c := range got {
				names = append(names, c.ClientProperties.Name+" on "+c.Node)
			}
			slices.Sort(names)
			return names
		}
		for _, n := range []*testNode{one, two} {
			await(t, "both connections to be listed by "+n.cfg.Name, func() bool { return slices.Equal(listConnections(n), []string{"here on one", "there on two"}) })
		}
		name := connTwo.LocalAddr().String() + " -> " + two.amqp
		if code, body := one.httpCall("GET", "/api/connections/"+url.PathEscape(name), "guest"); code != 200 || !bytes.Contains(body, []byte(`"node":"two"`)) {
			t.Errorf("the other node's connection: %d %s", code, body)
		}
		if code, body := one.httpCall("DELETE", "/api/connections/"+url.PathEscape(name), "guest"); code != 204 {
			t.Fatalf("closing the connection: %d %s", code, body)
		}
		select {
		case e := <-closed:
			if e == nil || e.Code != 320 || e.Reason != "CONNECTION_FORCED - Closed via management plugin" {
				t.Errorf("the client was closed with %v, want CONNECTION_FORCED", e)
			}
		case <-time.After(waitTimeout):
			t.Fatal("the client got no close notification")
		}
		if connOne.IsClosed() {
			t.Error("the other connection was closed too")
		}
		await(t, "the connection to be unlisted", func() bool { return slices.Equal(listConnections(two), []string{"here on one"}) })
		if code, _ := one.httpCall("DELETE", "/api/connections/"+url.PathEscape(name), "guest"); code != 404 {
			t.Errorf("closing the connection again: status %d, want 404", code)
		}
		two.stop()
		if got := listConnections(one); !slices.Equal(got, []string{"here on one"}) {
			t.Errorf("connections after the other node stopped = %q", got)
		}
	})
}

func TestHTTPLoginRequiresTaggedUser(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		n := start(t, singleNodeConfig(t, "one")).awaitReady()
		hash := func(name string) string { return meta.HashPassword([4]byte{1, 2, 3, 4}, name) }
		err := n.groups.Propose(t.Context(),
			meta.UserPut{Name: "plain", PasswordHash: hash("plain")},
			meta.UserPut{Name: "watch", PasswordHash: hash("watch"), Tags: []string{"monitoring"}})
		if err != nil {
			t.Fatal(err)
		}
		for user, want := range map[string]int{"guest": 200, "watch": 200, "plain": 401, "nobody": 401} {
			if code, body := n.httpCall("GET", "/api/connections", user); code != want {
				t.Errorf("%s: %d %s, want %d", user, code, body, want)
			}
		}
		_, err = n.source.Logins.Login(t.Context(), mq.Credentials{Mechanism: "PLAIN", User: "guest", Password: "guest"})
		var mqErr *mq.Error
		if !errors.As(err, &mqErr) || mqErr.Code != mq.AccessRefused {
			t.Errorf("login of guest from a remote host: %v, want 403", err)
		}
	})
}
