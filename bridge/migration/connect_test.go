package migration

import (
	"errors"
	"io"
	"net/http"
	"strings"
	"testing"

	"warren/management/api"
	"warren/mq"
)

func TestLedgerPlacedOnConnectionNode(t *testing.T) {
	for _, c := range []struct {
		queue       location
		locator     string // the node that RabbitMQ chooses for a new queue
		ledgerInUse bool   // a non-empty ledger already exists on that node
		wantDirect  bool
		wantLedger  bool
	}{
		{location{"classic", "a"}, "a", false, true, true},
		{location{"quorum", "b"}, "a", false, true, true},
		{location{"classic", "a"}, "b", false, true, true},
		{location{"quorum", "a"}, "b", false, true, true},
		{location{"quorum", "a"}, "b", true, false, true},
		{location{"classic", "b"}, "a", false, false, false}, // only a connection to node b may declare the ledger
	} {
		queues := map[string]location{"orders": c.queue}
		if c.ledgerInUse {
			queues["ledger"] = location{"classic", c.locator}
		}
		p := placement{"orders", "ledger", func(name string) (location, error) {
			if q, ok := queues[name]; ok {
				return q, nil
			}
			return location{}, errors.New("not found")
		}}
		direct, err := p.isOnConnNode(func(op mq.Op) error { // on node a
			switch op := op.(type) {
			case mq.QueueDelete:
				if c.ledgerInUse && op.IfEmpty {
					return mq.Errorf(mq.PreconditionFailed, "not empty")
				}
				delete(queues, op.Name)
			case mq.QueueDeclare:
				_, exists := queues[op.Name]
				switch locator, _ := op.Args.String("x-queue-leader-locator"); {
				case exists:
				case op.Passive:
					return mq.Errorf(mq.NotFound, "no queue")
				case op.Exclusive || locator == "client-local":
					queues[op.Name] = location{"classic", "a"}
				default:
					queues[op.Name] = location{"classic", c.locator}
				}
			}
			return nil
		})
		if _, hasLedger := queues["ledger"]; err != nil || direct != c.wantDirect || hasLedger != c.wantLedger {
			t.Errorf("%+v: got direct %v, ledger %v, error %v", c, direct, hasLedger, err)
		}
	}
}

// failingAPI fails each request whose URL contains failPattern.
type failingAPI struct {
	stubAPI
	failPattern string
}

func (a failingAPI) RoundTrip(r *http.Request) (*http.Response, error) {
	if strings.Contains(r.URL.String(), a.failPattern) {
		return nil, io.ErrUnexpectedEOF
	}
	return a.stubAPI.RoundTrip(r)
}

// A link repeats its interrupted round if Health.Leader has changed.
func TestLostRequestIsNotLeaderChange(t *testing.T) {
	const status = "/api/queues/quorum/v/q/status"
	paths := stubAPI{
		"/api/queues/v/q": `{"vhost":"v","name":"q","type":"quorum","leader":"rabbit@a"}`,
		"/api/nodes":      `[{"running":true,"uptime":3600000}]`,
		status:            `[{"Term":3}]`,
	}
	fetchLeader := func(failPattern string) (uint64, error) {
		remote := rabbitMQ{api.MigrationSource{URLs: []string{"http://a", "http://b"}}, &http.Client{Transport: failingAPI{paths, failPattern}}}
		h, err := remote.health(t.Context(), product{"RabbitMQ", "4.3.6"}, objectKey{"v", "q"})
		return h.Leader, err
	}
	before, _ := fetchLeader("//b")
	if after, err := fetchLeader("//a"); err != nil || after != before {
		t.Errorf("with the first node down: leader = %d, err = %v, want %d", after, err, before)
	}
	if after, err := fetchLeader(status); err == nil && after != before {
		t.Errorf("a failed request changed the leader from %d to %d", before, after)
	}
	delete(paths, status)
	if _, err := fetchLeader("//b"); err != nil {
		t.Errorf("without the status endpoint and with one node down: err = %v, want nil", err)
	}
}

// errorStatusAPI responds to one path with an error status.
type errorStatusAPI struct {
	stubAPI
	path   string
	status int
}

func (a errorStatusAPI) RoundTrip(r *http.Request) (*http.Response, error) {
	response, err := a.stubAPI.RoundTrip(r)
	if r.URL.Path == a.path {
		response.StatusCode = a.status
	}
	return response, err
}

// A proxy reports a lost connection to RabbitMQ as an HTTP error status.
func TestProxyErrorIsNotLeaderChange(t *testing.T) {
	const path = "/api/queues/quorum/v/q/status"
	fetchLeader := func(status int) (uint64, error) {
		remote := rabbitMQ{api.MigrationSource{URLs: []string{"http://proxy"}}, &http.Client{Transport: errorStatusAPI{stubAPI{
			"/api/queues/v/q": `{"vhost":"v","name":"q","type":"quorum","leader":"rabbit@a"}`,
			"/api/nodes":      `[{"running":true,"uptime":3600000}]`,
			path:              `[{"Term":3}]`,
		}, path, status}}}
		h, err := remote.health(t.Context(), product{"RabbitMQ", "4.3.6"}, objectKey{"v", "q"})
		return h.Leader, err
	}
	before, _ := fetchLeader(http.StatusOK)
	for _, status := range []int{http.StatusBadGateway, http.StatusServiceUnavailable, http.StatusGatewayTimeout} {
		if after, err := fetchLeader(status); err == nil && after != before {
			t.Errorf("status %d changed the leader from %d to %d", status, before, after)
		}
	}
}

func TestHealthSkipsTermWhileNodeDown(t *testing.T) {
	remote := rabbitMQ{api.MigrationSource{URLs: []string{"http://proxy"}}, &http.Client{Transport: errorStatusAPI{stubAPI{
		"/api/queues/v/q": `{"vhost":"v","name":"q","type":"quorum","leader":"rabbit@a"}`,
		"/api/nodes":      `[{"running":true,"uptime":3600000},{"running":false}]`,
	}, "/api/queues/quorum/v/q/status", http.StatusGatewayTimeout}}}
	if h, err := remote.health(t.Context(), product{"RabbitMQ", "4.3.6"}, objectKey{"v", "q"}); err != nil || h.Uptime != 0 {
		t.Errorf("got %+v, %v", h, err)
	}
}

// A session writes the leader value from its start into each manifest, even long after a stopped node has
// returned.
func TestFollowerOutageIsNotLeaderChange(t *testing.T) {
	fetchLeader := func(running string) uint64 {
		remote := rabbitMQ{api.MigrationSource{URLs: []string{"http://rabbit"}}, &http.Client{Transport: stubAPI{
			"/api/queues/v/q":               `{"vhost":"v","name":"q","type":"quorum","leader":"rabbit@a"}`,
			"/api/nodes":                    `[{"running":true,"uptime":3600000},{"running":` + running + `,"uptime":3600000}]`,
			"/api/queues/quorum/v/q/status": `[{"Term":3}]`,
		}}}
		h, err := remote.health(t.Context(), product{"RabbitMQ", "4.3.6"}, objectKey{"v", "q"})
		if err != nil {
			t.Fatal(err)
		}
		return h.Leader
	}
	if before, after := fetchLeader("false"), fetchLeader("true"); before != after {
		t.Errorf("the node's return changed the leader from %d to %d", before, after)
	}
}

// A link trusts the receipts of an interrupted round unless Rules.Bounded is set, although a refused message
// has a receipt too. Bounded must therefore not depend on RabbitMQ's statistics, which lack the policy of a
// new queue and are slow to show a new policy.
func TestBoundedDetectedDespiteStaleStats(t *testing.T) {
	const definition = `{"max-length":5,"overflow":"reject-publish"}`
	for _, kind := range []string{"classic", "quorum"} {
		remote := rabbitMQ{api.MigrationSource{URLs: []string{"http://rabbit"}}, &http.Client{Transport: staleStatsAPI{stubAPI{
			"/api/policies/v": `[{"vhost":"v","name":"p","pattern":"^q","definition":` + definition + `}]`, "/api/operator-policies/v": `[]`,
			"/api/queues/v/q": `{"vhost":"v","name":"q","type":"` + kind + `","effective_policy_definition":[]}`,
			"current":         `{"effective_policy_definition":` + definition + `}`,
		}}}}
		q, err := remote.queue(t.Context(), objectKey{"v", "q"})
		if err != nil {
			t.Fatal(err)
		}
		p := product{"RabbitMQ", "4.3.6"}
		if rules, err := remote.rules(t.Context(), p, q, remote.policySet(t.Context(), p, "v")); err != nil || !rules.Bounded {
			t.Errorf("%s: got %+v, %v", kind, rules, err)
		}
	}
}

// staleStatsAPI serves the response stored under "current" for requests that bypass the statistics.
type staleStatsAPI struct{ stubAPI }

func (a staleStatsAPI) RoundTrip(r *http.Request) (*http.Response, error) {
	if r.URL.Query().Has("disable_stats") {
		r = r.Clone(r.Context())
		r.URL.Path = "current"
	}
	return a.stubAPI.RoundTrip(r)
}
