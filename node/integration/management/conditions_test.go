package management

import (
	"fmt"
	"net/http"
	"strings"
	"sync"
	"testing"

	"warren/node/nodetest"
	"warren/test/harness/client"
)

func withHeader(n *nodetest.Node, name, value string) client.API {
	a := n.API("guest")
	a.Prepare = func(r *http.Request) { r.Header.Set(name, value) }
	return a
}

// Requests to two nodes race with the same condition. Exactly one may win.
func TestConditionsAreAtomic(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		one, two := nodetest.StartTwoVoters(t, nodetest.SingleNodeConfig(t, "one"))
		race := func(header, tag, method, path, body string, first int) {
			t.Helper()
			var wg sync.WaitGroup
			codes := make([]int, 6)
			for i := range codes {
				a := withHeader([]*nodetest.Node{one, two}[i%2], header, tag)
				wg.Go(func() { codes[i] = a.Do(t, method, "/api/"+path, fmt.Sprintf(body, first+i)).StatusCode })
			}
			wg.Wait()

			if got := fmt.Sprint(codes); strings.Count(got, "412") != len(codes)-1 || strings.Count(got, "20") != 1 {
				t.Errorf("%s %s with %s: %s, want one success and otherwise 412", method, path, header, got)
			}
		}

		for _, c := range []struct{ path, body string }{
			{"users/ann", `{"password":"x","tags":"t%d"}`},
			{"vhosts/shop", `{"description":"%d"}`},
			{"permissions/shop/ann", `{"configure":"","write":"%d","read":""}`},
			{"topic-permissions/shop/ann", `{"exchange":"amq.topic","write":"%d","read":""}`},
			{"policies/shop/p", `{"pattern":"^p","definition":{"max-length":%d}}`},
			{"operator-policies/shop/p", `{"pattern":"^p","definition":{"max-length":%d}}`},
			{"parameters/federation-upstream-set/shop/s", `{"value":[{"upstream":"u%d"}]}`},
			{"global-parameters/g", `{"value":%d}`},
		} {
			race("If-None-Match", "*", "PUT", c.path, c.body, 10)
			tag := one.API("guest").Do(t, "GET", "/api/"+c.path, nil).Header.Get("ETag")
			race("If-Match", tag, "PUT", c.path, c.body, 20)
			withHeader(two, "If-Match", tag).Want(t, 412, "DELETE", "/api/"+c.path, nil)
			two.API("guest").Want(t, 204, "PUT", "/api/"+c.path, fmt.Sprintf(c.body, 30))
		}

		race("If-None-Match", "*", "PUT", "vhost-limits/shop/max-queues", `{"value":%d}`, 10)
		withHeader(one, "If-None-Match", "*").Want(t, 204, "PUT", "/api/vhost-limits/shop/max-connections", `{"value":7}`)
		race("If-Match", `"7"`, "PUT", "vhost-limits/shop/max-connections", `{"value":%d}`, 10)

		for _, path := range []string{"/api/queues/shop/q", "/api/exchanges/shop/x"} {
			withHeader(one, "If-None-Match", "*").Want(t, 201, "PUT", path, `{"durable":true}`)
			withHeader(two, "If-None-Match", "*").Want(t, 412, "PUT", path, `{"durable":true}`)
		}
		tag := one.API("guest").Do(t, "GET", "/api/queues/shop/q", nil).Header.Get("ETag")
		race("If-Match", "W/"+tag, "POST", "warren/queues/shop/q/change", `{"set":{"x-max-length":%d}}`, 10)
		withHeader(one, "If-Match", tag).Want(t, 400, "DELETE", "/api/queues/shop/q", nil)
	})
}

func TestMaxRemovedBindsCommandsAndRoutes(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		n := nodetest.StartSingle(t, "one")
		ch, guest := n.Channel(), n.API("guest")

		for queue, command := range map[string][]string{
			"policy": {"set_policy", "p", "^policy$", `{"max-length":3}`},
			"change": {"change_queue", "change"},
		} {
			nodetest.DeclareFilledQueue(t, ch, queue, nil, 10, 0)
			options := map[string]string{}
			if queue == "change" {
				options["set"] = `["x-max-length=3"]`
			}

			for _, c := range [][2]string{{"", "must be a number"}, {"6", "is now 7, and the most allowed is 6"}, {"7", "<nil>"}} {
				options["max-removed"] = c[0]
				if _, err := n.RunCtl(command[0], options, command[1:]...); !strings.Contains(fmt.Sprint(err), c[1]) {
					t.Errorf("%s --max-removed %q: %v, want %s", command[0], c[0], err, c[1])
				}
			}
		}

		nodetest.DeclareFilledQueue(t, ch, "q", nil, 10, 0)
		const file = `{"queues":[{"name":"q","arguments":{"x-max-length":3}}]}`
		guest.Want(t, 409, "POST", "/api/definitions?update=true&max_removed=6", file)
		guest.Want(t, 409, "POST", "/api/definitions?update=true&plan=other", file)
		guest.Want(t, 409, "PUT", "/api/policies/%2F/q?max_removed=6", `{"pattern":"^q$","definition":{"max-length":3}}`)
		guest.Want(t, 409, "POST", "/api/warren/queues/%2F/q/moves?max_removed=9", `{"delete":true,"search":"q"}`)
		guest.Want(t, 409, "DELETE", "/api/queues/%2F/q/contents?max_removed=9", nil)
		guest.Want(t, 409, "DELETE", "/api/queues/%2F/q?max_removed=9", nil)
		guest.Want(t, 409, "DELETE", "/api/vhosts/%2F?max_removed=9", nil)
		guest.Want(t, 400, "DELETE", "/api/users/guest?max_removed=9", nil)

		const scheduled = `{"routing_key":"q","properties":{"headers":{"x-opt-delivery-time":"2200-01-01T00:00Z"}},"payload":"","payload_encoding":"string"}`
		guest.Want(t, 200, "POST", "/api/exchanges/%2F/amq.default/publish", scheduled)
		guest.Want(t, 409, "DELETE", "/api/queues/%2F/q/contents?max_removed=10", nil)
		guest.Want(t, 409, "DELETE", "/api/queues/%2F/q?max_removed=10", nil)
		guest.Want(t, 204, "DELETE", "/api/queues/%2F/q?max_removed=11", nil)
		guest.Want(t, 409, "DELETE", "/api/warren/trash?max_removed=0", nil)
	})
}
