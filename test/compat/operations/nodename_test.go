// Package operations runs monitoring and provisioning tools that were written for RabbitMQ against real nodes.
package operations

import (
	"net/http"
	"os"
	"strings"
	"testing"

	"warren/test/harness"
)

func TestMain(m *testing.M) { os.Exit(harness.Main(m)) }

func mustCtl(t *testing.T, n *harness.Node, args ...string) string {
	t.Helper()
	out, err := n.Ctl(args...)
	if err != nil {
		t.Fatalf("%q: %v\n%s", args, err, out)
	}
	return out
}

// send makes a request to the HTTP API, given as "METHOD PATH [BODY]", and returns the status code.
func send(t *testing.T, n *harness.Node, request string) int {
	t.Helper()
	method, rest, _ := strings.Cut(request, " ")
	path, body, _ := strings.Cut(rest, " ")
	r, err := http.NewRequestWithContext(t.Context(), method, n.HTTP()+"/api/"+path, strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	r.SetBasicAuth("guest", "guest")
	r.Header.Set("Content-Type", "application/json")
	response, err := n.Site().Web.Do(r)
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	return response.StatusCode
}

func TestRabbitMQNodeNames(t *testing.T) {
	c := harness.Start(t, 3)
	n := c.Node(1)
	send(t, n, `PUT queues/%2F/q {"durable":true}`)
	for _, request := range []string{
		"GET nodes/NODE", "GET nodes/NODE/memory", "GET nodes/NODE/memory/relative",
		"GET auth/attempts/NODE", "GET auth/attempts/NODE/source", "DELETE auth/attempts/NODE", "DELETE reset/NODE",
		"POST vhosts/%2F/start/NODE", `POST queues/quorum/%2F/q/replicas/add {"node":"NODE"}`,
		`POST queues/quorum/replicas/on/NODE/grow {"strategy":"all"}`, "DELETE queues/quorum/replicas/on/NODE/shrink",
		"PUT warren/nodes/NODE/maintenance", "DELETE warren/nodes/NODE/maintenance",
	} {
		for name, wantClass := range map[string]int{"rabbit@node2": 2, "rabbit%40node9": 4} {
			if code := send(t, n, strings.Replace(request, "NODE", name, 1)); code/100 != wantClass {
				t.Errorf("%s with %s: status %d", request, name, code)
			}
		}
	}
	mustCtl(t, n, "grow", "rabbit@node2.example", "all")
	c.Node(3).Stop()
	harness.Await(t, "the stopped node to be forgotten", func() bool {
		_, err := n.Ctl("forget_cluster_node", "rabbit@node3")
		return err == nil
	}, nil)
	c.Node(2).AllowExit()
	mustCtl(t, n, "shrink", "rabbit@node2")
	if got := mustCtl(t, n, "eval", "rabbit_nodes:list_members()."); got != "[node1]\n" {
		t.Errorf("the members are %s", got)
	}
}
