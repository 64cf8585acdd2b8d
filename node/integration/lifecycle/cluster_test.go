package lifecycle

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
	"warren/node/nodetest"
)

func TestGrowFromOneToFourNodes(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		one := nodetest.Start(t, nodetest.SingleNodeConfig(t, "one")).AwaitReady()
		ch := one.Channel()
		nodetest.Declare(t, ch, "kept")
		for i := range 20 {
			nodetest.Publish(t, ch, "kept", fmt.Sprint(i))
		}
		nodes := []*nodetest.Node{one, nodetest.Start(t, nodetest.JoinConfig(t, "two", one)), nodetest.Start(t, nodetest.JoinConfig(t, "three", one))}
		for _, n := range nodes {
			n.AwaitReady()
		}
		queueGroups := []mq.GroupID{1, 2}
		nodetest.Await(t, "three voters in every group", func() bool {
			for _, id := range append([]mq.GroupID{groups.Metadata}, queueGroups...) {
				if len(nodetest.Voters(t, nodes, id)) != 3 {
					return false
				}
			}
			return true
		})
		four := nodetest.Start(t, nodetest.JoinConfig(t, "four", nodes[1], nodes[2])).AwaitReady()
		nodes = append(nodes, four)
		nodetest.Await(t, "node four to vote in the metadata group", func() bool { return slices.Contains(nodetest.Voters(t, nodes, groups.Metadata), four.Cluster.ID()) })
		for _, n := range nodes {
			if s := n.Status(); len(s.Members) != 4 || s.ClusterID != one.Status().ClusterID || slices.ContainsFunc(s.Members, func(m api.Member) bool { return !m.Alive }) {
				t.Errorf("status of %s = %+v, want 4 live members of one cluster", n.Config.Name, s)
			}
		}

		// Stop the first node, which originally had all data. Nothing may be lost.
		fourCh := four.Channel()
		one.Stop()
		for i := range 20 {
			if got := nodetest.GetBody(t, fourCh, "kept"); got != fmt.Sprint(i) {
				t.Fatalf("message %d is %q", i, got)
			}
		}
		nodetest.Declare(t, fourCh, "new")
		nodetest.Publish(t, fourCh, "new", "x")
		one = nodetest.Start(t, *one.Config).AwaitReady()
		if got := nodetest.GetBody(t, one.Channel(), "new"); got != "x" {
			t.Errorf("body = %q, want x", got)
		}
	})
}

func TestConnectionsListedAndClosedClusterWide(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		one := nodetest.Start(t, nodetest.SingleNodeConfig(t, "one")).AwaitReady()
		two := nodetest.Start(t, nodetest.JoinConfig(t, "two", one)).AwaitReady()
		connOne, connTwo := one.Dial("here"), two.Dial("there")
		closed := connTwo.NotifyClose(make(chan *amqp091.Error, 1))
		listConnections := func(n *nodetest.Node) (names []string) {
			code, body := n.HTTPCall("GET", "/api/connections/", "guest")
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
		for _, n := range []*nodetest.Node{one, two} {
			nodetest.Await(t, "both connections to be listed by "+n.Config.Name, func() bool { return slices.Equal(listConnections(n), []string{"here on one", "there on two"}) })
		}
		name := connTwo.LocalAddr().String() + " -> " + two.AMQP
		if code, body := one.HTTPCall("GET", "/api/connections/"+url.PathEscape(name), "guest"); code != 200 || !bytes.Contains(body, []byte(`"node":"two"`)) {
			t.Errorf("the other node's connection: %d %s", code, body)
		}
		if code, body := one.HTTPCall("DELETE", "/api/connections/"+url.PathEscape(name), "guest"); code != 204 {
			t.Fatalf("closing the connection: %d %s", code, body)
		}
		select {
		case e := <-closed:
			if e == nil || e.Code != 320 || e.Reason != "CONNECTION_FORCED - Closed via management plugin" {
				t.Errorf("the client was closed with %v, want CONNECTION_FORCED", e)
			}
		case <-time.After(nodetest.WaitTimeout):
			t.Fatal("the client got no close notification")
		}
		if connOne.IsClosed() {
			t.Error("the other connection was closed too")
		}
		nodetest.Await(t, "the connection to be unlisted", func() bool { return slices.Equal(listConnections(two), []string{"here on one"}) })
		if code, _ := one.HTTPCall("DELETE", "/api/connections/"+url.PathEscape(name), "guest"); code != 404 {
			t.Errorf("closing the connection again: status %d, want 404", code)
		}
		two.Stop()
		if got := listConnections(one); !slices.Equal(got, []string{"here on one"}) {
			t.Errorf("connections after the other node stopped = %q", got)
		}
	})
}

func TestHTTPLoginRequiresTaggedUser(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		n := nodetest.Start(t, nodetest.SingleNodeConfig(t, "one")).AwaitReady()
		hash := func(name string) string { return meta.HashPassword([4]byte{1, 2, 3, 4}, name) }
		err := n.Groups.Propose(t.Context(),
			meta.UserPut{Name: "plain", PasswordHash: hash("plain")},
			meta.UserPut{Name: "watch", PasswordHash: hash("watch"), Tags: []string{"monitoring"}})
		if err != nil {
			t.Fatal(err)
		}
		for user, want := range map[string]int{"guest": 200, "watch": 200, "plain": 401, "nobody": 401} {
			if code, body := n.HTTPCall("GET", "/api/connections", user); code != want {
				t.Errorf("%s: %d %s, want %d", user, code, body, want)
			}
		}
		_, err = n.Source.Logins.Login(t.Context(), mq.Credentials{Mechanism: "PLAIN", User: "guest", Password: "guest"})
		var mqErr *mq.Error
		if !errors.As(err, &mqErr) || mqErr.Code != mq.AccessRefused {
			t.Errorf("login of guest from a remote host: %v, want 403", err)
		}
	})
}
