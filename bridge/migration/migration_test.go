package migration_test

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"warren/bridge/dial"
	"warren/management/api"
	"warren/node/settings"
	"warren/test/sim/linktest"
)

const password = "s3cr3t/@#word"

// brokerPair is a migration between two simulated clusters. rabbit stands in for RabbitMQ, and warren runs
// the migration.
type brokerPair struct {
	t              *testing.T
	rabbit, warren *linktest.Cluster
	source         api.MigrationSource
}

func newBrokerPair(t *testing.T, c []*linktest.Cluster) brokerPair {
	p := brokerPair{t, c[0], c[1], api.MigrationSource{URLs: []string{c[0].URL()}, User: "mover", Password: password}}
	p.rabbit.Do(http.MethodPut, "/api/users/mover", linktest.Object{"password": password, "tags": "administrator"}, nil)
	p.setPermissions(".*")
	p.rabbit.DeclareQueue("orders", nil)
	return p
}

func withBrokers(t *testing.T, test func(brokerPair)) {
	linktest.Run(t, []int{1, 1}, func(t *testing.T, c []*linktest.Cluster) { test(newBrokerPair(t, c)) })
}

func (p brokerPair) setPermissions(pattern string) {
	p.rabbit.Do(http.MethodPut, "/api/permissions/%2F/mover", linktest.Object{"configure": pattern, "write": pattern, "read": pattern}, nil)
}

func (p brokerPair) migrate(action string, body any) string {
	p.t.Helper()
	var result api.MigrationResult
	p.warren.Do(http.MethodPost, api.MigrationPath+"/"+action, body, &result)
	return strings.Join(result.Notes, "\n")
}

func (p brokerPair) expectRefusal(action string, body any, reason string) {
	p.t.Helper()
	status, response := p.warren.Request(http.MethodPost, api.MigrationPath+"/"+action, body)
	if status < 400 || !strings.Contains(string(response), reason) || strings.Contains(string(response), password[:6]) {
		p.t.Fatalf("%s: status %d, %s; want a refusal with %q and without the password", action, status, response, reason)
	}
}

func (p brokerPair) status() (status api.MigrationStatus) {
	p.warren.Do(http.MethodGet, api.MigrationPath, nil, &status)
	return status
}

func (p brokerPair) awaitSide(queue, side string) {
	p.t.Helper()
	p.warren.Await(queue+" to be running on side "+side, func() bool {
		return slices.ContainsFunc(p.status().Queues, func(q api.MigrationQueue) bool {
			return q.Name == queue && q.Side == side && q.State == api.LinkRunning
		})
	})
}

func exists(c *linktest.Cluster, path string) bool {
	status, _ := c.Request(http.MethodGet, path, nil)
	return status == http.StatusOK
}

func (p brokerPair) consume(c *linktest.Cluster, queue string) (*amqp.Connection, <-chan amqp.Delivery) {
	conn := c.Connect()
	ch, err := conn.Channel()
	if err != nil {
		p.t.Fatal(err)
	}
	deliveries, err := ch.Consume(queue, "", true, false, false, false, nil)
	if err != nil {
		p.t.Fatal(err)
	}
	return conn, deliveries
}

func TestPlanReportsObstaclesWithoutChanges(t *testing.T) {
	withBrokers(t, func(p brokerPair) {
		p.rabbit.Publish("", "orders", linktest.Numbered(5)...)
		p.rabbit.DeclareQueue("fragile", amqp.Table{"x-expires": 20_000})
		p.rabbit.Do(http.MethodPut, "/api/queues/%2F/passing", linktest.Object{"durable": true, "auto_delete": true}, nil)
		p.setPermissions("^orders$")
		conn, _ := p.consume(p.rabbit, "fragile")
		defer conn.Close()
		var plan api.MigrationPlan
		p.warren.Await("the plan to report the backlog", func() bool {
			p.warren.Do(http.MethodPost, api.MigrationPath+"/plan", p.source, &plan)
			return len(plan.Queues) == 2 && plan.Queues[1].Messages == 5
		})
		for _, want := range []string{"{true queue 'fragile'", "{false queue 'passing'", "{true the user 'mover' lacks permissions"} {
			if !strings.Contains(fmt.Sprint(plan.Obstacles), want) {
				t.Errorf("the obstacles lack %q: %v", want, plan.Obstacles)
			}
		}
		if plan.DiskNeeded == 0 || len(plan.Clients) == 0 || plan.Queues[0].Consumers != 1 {
			t.Errorf("the plan lacks the disk space or the client: %+v", plan)
		}
		p.expectRefusal("start", p.source, "raise expires")
		if exists(p.warren, "/api/queues/%2F/orders") || exists(p.warren, api.MigrationPath) {
			t.Error("the plan or the refused start changed the cluster")
		}
	})
}

func TestInvalidSourceRejected(t *testing.T) {
	withBrokers(t, func(p brokerPair) {
		sourceWith := func(change func(*api.MigrationSource)) api.MigrationSource {
			source := p.source
			change(&source)
			return source
		}
		p.expectRefusal("plan", sourceWith(func(s *api.MigrationSource) { s.URLs = []string{"http://mover:" + password + "@host"} }), "urls:")
		p.expectRefusal("plan", sourceWith(func(s *api.MigrationSource) { s.AMQP = []string{"amqp://mover:" + password + "@host"} }), "amqp:")
		p.expectRefusal("plan", sourceWith(func(s *api.MigrationSource) { s.Password += "x" }), "check the password")
		p.warren.DeclareQueue("own", nil)
		p.expectRefusal("start", api.MigrationSource{URLs: []string{p.warren.URL()}, User: "guest", Password: "guest"}, "the source is this cluster")
	})
}

func TestManagementAPIRespectsAllowedHosts(t *testing.T) {
	linktest.RunWith(t, []int{1, 1}, func(_ int, cfg *settings.Config) { cfg.Links.AllowedHosts = dial.Hosts{} }, func(t *testing.T, c []*linktest.Cluster) {
		p := newBrokerPair(t, c)
		p.expectRefusal("plan", p.source, "links.allowed_hosts")
	})
}

func TestSideFollowsConsumersExceptAfterBack(t *testing.T) {
	withBrokers(t, func(p brokerPair) {
		p.rabbit.DeclareExchange("shop", "fanout")
		p.rabbit.Bind("orders", "", "shop")
		p.migrate("start", p.source)
		p.warren.Publish("shop", "first", "0")
		p.rabbit.AwaitReady("orders", 1)
		p.rabbit.Publish("shop", "second", "1")

		conn, deliveries := p.consume(p.warren, "orders")
		p.awaitSide("orders", api.SideWarren)
		if first, second := <-deliveries, <-deliveries; first.RoutingKey != "first" || second.RoutingKey != "second" || second.Exchange != "shop" {
			t.Errorf("got %+v and %+v", first, second)
		}

		p.warren.DeclareQueue("later", nil)
		p.warren.Publish("", "later", "2")
		p.migrate("back", api.MigrationSelection{})
		p.rabbit.AwaitReady("later", 1)
		<-time.After(10 * time.Second)
		if q := p.status().Queues[1]; q.Side != api.SideRabbitMQ || q.WarrenConsumers != 1 || q.RabbitMQConsumers != 0 {
			t.Errorf("queue status after migrate back = %+v", q)
		}
		conn.Close()
		p.expectRefusal("switch", api.MigrationSelection{Queues: []string{"none"}}, "no queue 'none'")
	})
}

func TestDefinitionsImportedOnceAcrossRestarts(t *testing.T) {
	withBrokers(t, func(p brokerPair) {
		p.rabbit.Do(http.MethodPut, "/api/users/leaver", linktest.Object{"password": "x", "tags": ""}, nil)
		p.migrate("start", p.source)
		p.migrate("switch", api.MigrationSelection{})
		p.warren.Do(http.MethodDelete, "/api/users/leaver", nil, nil)
		p.rabbit.Do(http.MethodPut, "/api/permissions/%2F/leaver", linktest.Object{"configure": "", "write": "", "read": ""}, nil)
		for _, c := range []*linktest.Cluster{p.warren, p.rabbit} {
			c.Kill(c.Node(0))()
			<-time.After(10 * time.Second)
		}
		p.rabbit.DeclareQueue("later", nil)
		p.rabbit.Publish("", "orders", "0")
		p.awaitSide("later", api.SideRabbitMQ)
		p.warren.AwaitReady("orders", 1)
		if exists(p.warren, "/api/users/leaver") {
			t.Error("a deleted user was imported again")
		}
		p.warren.Await("the status to report the problem", func() bool { return strings.Contains(fmt.Sprint(p.status().Problems), "user 'leaver'") })
	})
}

func TestFinishRequiresIdleSourceAndStartsShovels(t *testing.T) {
	withBrokers(t, func(p brokerPair) {
		p.rabbit.SetParameter("shovel", "s", linktest.Object{"src-uri": "amqp://", "src-queue": "in", "dest-uri": "amqp://", "dest-queue": "out"})
		p.rabbit.AwaitShovel("s", "running")
		p.rabbit.Publish("", "orders", linktest.Numbered(3)...)
		p.migrate("start", p.source)
		p.awaitSide("orders", api.SideRabbitMQ)
		if paused := p.status().PausedLinks; len(paused) != 1 || len(p.warren.Shovels()) > 0 {
			t.Errorf("paused: %v, running: %v", paused, p.warren.Shovels())
		}
		for _, path := range []string{api.MigrationPath, "/api/definitions", "/api/parameters", "/api/warren/links", "/api/warren/changes"} {
			if status, text := p.warren.Request(http.MethodGet, path, nil); status != http.StatusOK || strings.Contains(string(text), password[:6]) {
				t.Errorf("%s: status %d, %s", path, status, text)
			}
		}
		p.rabbit.ClearParameter("shovel", "s")
		p.expectRefusal("finish", nil, "has 3 messages")
		p.migrate("switch", api.MigrationSelection{})
		p.warren.AwaitReady("orders", 3)
		conn := p.rabbit.Connect()
		p.expectRefusal("finish", nil, "the client")
		conn.Close()

		p.migrate("finish", nil)
		p.warren.AwaitShovel("s", "running")
		p.rabbit.Await("the ledgers to be deleted", func() bool {
			_, text := p.rabbit.Request(http.MethodGet, "/api/definitions", nil)
			return !strings.Contains(string(text), "warren.migration.")
		})
		p.expectRefusal("finish", nil, "no migration is running")
	})
}

func TestOnlyAbandonWorksWithoutSource(t *testing.T) {
	withBrokers(t, func(p brokerPair) {
		p.migrate("start", p.source)
		p.awaitSide("orders", api.SideRabbitMQ)
		p.rabbit.Kill(p.rabbit.Node(0))
		p.warren.Publish("", "orders", "0")
		p.expectRefusal("finish", nil, "/api/definitions")
		if problems := p.status().Problems; len(problems) == 0 {
			t.Error("the status reports no problem")
		}
		if notes := p.migrate("abandon", nil); !strings.Contains(notes, "could not stop in order") || exists(p.warren, api.MigrationPath) {
			t.Errorf("abandon: %s", notes)
		}
		p.warren.AwaitReady("orders", 1)
	})
}

func TestMigrationRequiresAdministrator(t *testing.T) {
	linktest.Run(t, []int{1}, func(t *testing.T, c []*linktest.Cluster) {
		c[0].Do(http.MethodPut, "/api/users/guest", linktest.Object{"password": "guest", "tags": "monitoring,policymaker,administrator:/"}, nil)
		for _, route := range []string{"GET ", "POST /plan", "POST /start", "POST /switch", "POST /back", "POST /finish", "POST /abandon"} {
			method, action, _ := strings.Cut(route, " ")
			if status, text := c[0].Request(method, api.MigrationPath+action, nil); status != http.StatusUnauthorized {
				t.Errorf("%s: status %d, %s", route, status, text)
			}
		}
	})
}

func TestBackDoesNotRestoreDeletedDefinitions(t *testing.T) {
	withBrokers(t, func(p brokerPair) {
		p.rabbit.Do(http.MethodPut, "/api/users/leaver", linktest.Object{"password": "x", "tags": "administrator"}, nil)
		p.rabbit.Do(http.MethodPut, "/api/permissions/%2F/leaver", linktest.Object{"configure": ".*", "write": ".*", "read": ".*"}, nil)
		p.rabbit.SetPolicy("short", "^orders$", "queues", linktest.Object{"max-length": 1})
		p.rabbit.DeclareQueue("drained", nil)
		p.rabbit.Bind("orders", "key", "amq.direct")
		p.rabbit.Bind("drained", "key", "amq.direct")
		p.migrate("start", p.source)
		deleted := []string{"/api/users/leaver", "/api/policies/%2F/short", "/api/bindings/%2F/e/amq.direct/q/orders/key"}
		for _, path := range append(deleted, "/api/queues/%2F/drained") {
			p.rabbit.Do(http.MethodDelete, path, nil, nil)
		}
		<-time.After(10 * time.Second)

		p.migrate("back", api.MigrationSelection{})
		for _, path := range deleted {
			if exists(p.rabbit, path) {
				t.Errorf("%s was restored", path)
			}
		}
		if !exists(p.rabbit, "/api/bindings/%2F/e/amq.direct/q/drained/key") {
			t.Error("a queue that this cluster still has was not restored with its binding")
		}
	})
}

func TestFinishWaitsForDelayedRetries(t *testing.T) {
	withBrokers(t, func(p brokerPair) {
		p.rabbit.DeclareQueue("retried", amqp.Table{"x-queue-type": "quorum", "x-delayed-retry-type": "all", "x-delayed-retry-min": 60_000})
		p.rabbit.Publish("", "retried", "0")
		p.rabbit.With(func(ch *amqp.Channel) error {
			d, _, err := ch.Get("retried", false)
			if err != nil {
				return err
			}
			return d.Reject(true)
		})
		p.migrate("start", p.source)
		p.migrate("switch", api.MigrationSelection{})
		<-time.After(10 * time.Second)
		p.expectRefusal("finish", nil, "1 message awaiting")
		<-time.After(time.Minute)
		p.warren.AwaitReady("retried", 1)
		p.migrate("finish", nil)
	})
}

func TestStateVHostCannotBeDeleted(t *testing.T) {
	withBrokers(t, func(p brokerPair) {
		p.migrate("start", p.source)
		if status, text := p.warren.Request(http.MethodDelete, "/api/vhosts/%2F", nil); status/100 != 4 || !strings.Contains(string(text), "warren migrate") {
			t.Fatalf("status %d, %s; want a refusal", status, text)
		}
		p.migrate("abandon", nil)
		p.warren.Do(http.MethodDelete, "/api/vhosts/%2F", nil, nil)
	})
}

func TestPlanWarnsOfPoliciesOnLedger(t *testing.T) {
	withBrokers(t, func(p brokerPair) {
		p.rabbit.SetPolicy("wide", ".*", "all", linktest.Object{"expires": 60_000})
		p.rabbit.SetPolicy("narrow", "^orders$", "queues", linktest.Object{"max-length": 5})
		p.rabbit.SetPolicy("quorum", ".*", "quorum_queues", linktest.Object{"max-length": 5})
		p.rabbit.SetPolicy("harmless", ".*", "queues", linktest.Object{"dead-letter-exchange": "x"})
		p.rabbit.Do(http.MethodPut, "/api/operator-policies/%2F/cap", linktest.Object{"pattern": "", "apply-to": "queues", "definition": linktest.Object{"max-length": 5}}, nil)
		var plan api.MigrationPlan
		p.warren.Do(http.MethodPost, api.MigrationPath+"/plan", p.source, &plan)
		for name, want := range map[string]bool{"wide": true, "cap": true, "narrow": false, "quorum": false, "harmless": false} {
			if strings.Contains(fmt.Sprint(plan.Obstacles), "policy '"+name+"'") != want {
				t.Errorf("a warning for the policy '%s': want %v, got %v", name, want, plan.Obstacles)
			}
		}
	})
}

func TestBindingImportedAfterFailedQueueImport(t *testing.T) {
	withBrokers(t, func(p brokerPair) {
		const limitPath = "/api/vhost-limits/%2F/max-queues"
		p.migrate("start", p.source)
		p.warren.Do(http.MethodPut, limitPath, linktest.Object{"value": 1}, nil)
		p.rabbit.DeclareQueue("audit", nil)
		p.rabbit.Bind("audit", "", "amq.fanout")
		p.warren.Await("the status to report the failed import", func() bool { return len(p.status().Problems) > 0 })
		p.warren.Do(http.MethodDelete, limitPath, nil, nil)
		p.awaitSide("audit", api.SideRabbitMQ)
		p.warren.Publish("amq.fanout", "", "routed")
		p.rabbit.AwaitReady("audit", 1)
	})
}

func TestMessagesOverBudgetMoveBothWays(t *testing.T) {
	withBrokers(t, func(p brokerPair) {
		setWatermark := func(fraction string) {
			p.warren.Do(http.MethodPost, api.ControlPath, api.Request{Verb: "set_vm_memory_high_watermark", Args: []string{fraction}, VHost: "/"}, nil)
		}
		bodies := []string{strings.Repeat("0123456", 600_000), "small", strings.Repeat("abc", 20_000)}
		p.migrate("start", p.source)
		p.rabbit.Publish("", "orders", bodies...)
		setWatermark("0") // gives the smallest budget, and blocks the link
		p.migrate("switch", api.MigrationSelection{Queues: []string{"orders"}})
		p.rabbit.Await("the first delivery", func() bool { return p.rabbit.Ready("orders") < len(bodies) })
		<-time.After(time.Second)
		setWatermark("1")
		p.warren.AwaitReady("orders", len(bodies))

		setWatermark("0")
		p.migrate("back", api.MigrationSelection{})
		if got := linktest.Bodies(p.rabbit.Drain("orders", len(bodies))); !slices.Equal(got, bodies) {
			t.Errorf("the %d messages that moved back differ from those that were published", len(got))
		}
	})
}
