package management

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/rabbitmq/amqp091-go"

	"warren/node/nodetest"
	"warren/node/settings"
)

const quotaDefinitions = `{"parameters":[{"vhost":"/","component":"vhost-limits","name":"limits","value":{"max-bytes":5000000000}}]}`

// quotaSetters returns each way to give the default vhost a quota of 5 GB. They return the text of a refusal, or "".
func quotaSetters(n *nodetest.Node) map[string]func() string {
	ctl := func(verb string, args ...string) func() string {
		return func() string {
			if _, err := n.RunCtl(verb, nil, args...); err != nil {
				return err.Error()
			}
			return ""
		}
	}
	request := func(method, path, body string) func() string {
		return func() string {
			if response := n.API("guest").Do(n.T, method, path, body); response.StatusCode >= http.StatusMultipleChoices {
				return http.StatusText(response.StatusCode) + string(response.Body)
			}
			return ""
		}
	}
	return map[string]func() string{
		"set_vhost_limits": ctl("set_vhost_limits", `{"max-bytes":5000000000}`),
		"set_parameter":    ctl("set_parameter", "vhost-limits", "limits", `{"max-bytes":5e9}`),
		"limit route":      request(http.MethodPut, "/api/vhost-limits/%2F/max-bytes", `{"value":5000000000}`),
		"parameter route":  request(http.MethodPut, "/api/parameters/vhost-limits/%2F/limits", `{"value":{"max-bytes":5000000000}}`),
		"definitions":      request(http.MethodPost, "/api/definitions", quotaDefinitions),
	}
}

func wantQuota(n *nodetest.Node, step, vhost string, want int64) {
	n.T.Helper()
	if got, limited := n.Broker.View().MaxBytes(vhost); !limited || got != want {
		n.T.Errorf("%s: the quota is %d (limited = %v), want %d", step, got, limited, want)
	}
}

func TestEachInterfaceSetsAQuota(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		cfg := nodetest.SingleNodeConfig(t, "one")
		cfg.NewVHosts.Limits = []settings.DefaultLimits{{Name: "1", VHostPattern: "^tenant", Limits: map[string]int64{"max-bytes": 7e9}}}
		n := nodetest.Start(t, cfg).AwaitReady()
		for name, set := range quotaSetters(n) {
			n.ExpectCtl("", "set_vhost_limits", `{"max-bytes":-1}`)
			if _, limited := n.Broker.View().MaxBytes("/"); limited {
				t.Fatal("a negative quota is a limit")
			}
			if refusal := set(); refusal != "" {
				t.Errorf("%s: %s", name, refusal)
			}
			wantQuota(n, name, "/", 5e9)
		}

		n.ExpectCtl("", "add_vhost", "tenant-1")
		wantQuota(n, "default limits", "tenant-1", 7e9)

		for _, value := range []string{`1.5`, `"10XB"`, `1e30`} {
			if _, err := n.RunCtl("set_vhost_limits", nil, `{"max-bytes":`+value+`}`); err == nil || !strings.Contains(err.Error(), "whole number of bytes") {
				t.Errorf("a quota of %s: got %v, want a refusal", value, err)
			}
		}
	})
}

func TestExportKeepsQuotaOutOfRabbitMQsLimits(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		n := nodetest.Start(t, nodetest.SingleNodeConfig(t, "one")).AwaitReady()
		for _, path := range []string{"/api/definitions", "/api/definitions/%2F"} {
			n.ExpectCtl("", "set_vhost_limits", `{"max-bytes":5000000000,"max-queues":3}`)
			_, exported := n.HTTPCall(http.MethodGet, path, "guest")
			var file struct {
				Parameters []struct{ Value json.RawMessage }
			}
			nodetest.MustSucceed(t, json.Unmarshal(exported, &file))
			if len(file.Parameters) != 1 || string(file.Parameters[0].Value) != `{"max-queues":3}` {
				t.Errorf("%s has the parameters %s, want only RabbitMQ's limit", path, file.Parameters)
			}

			n.ExpectCtl("", "clear_vhost_limits")
			n.API("guest").Do(t, http.MethodPost, path, string(exported))
			wantQuota(n, path, "/", 5e9)
		}
	})
}

func TestAWorkerMovesFailedJobsAtAQuota(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		const jobs, jobBytes = 100, 10 << 10
		n := nodetest.Start(t, nodetest.SingleNodeConfig(t, "one")).AwaitReady()
		worker, publisher := n.Channel(), n.Channel()
		nodetest.DeclareFilledQueue(t, worker, "orders", nil, jobs, jobBytes)
		nodetest.Declare(t, worker, "failed")
		n.ExpectCtl("", "set_vhost_limits", `{"max-bytes":500000}`)
		nodetest.Await(t, "the quota", func() bool { return n.Broker.IsAtQuota("/") })

		nodetest.MustSucceed(t, worker.Qos(1, 0, false))
		nodetest.MustSucceed(t, publisher.Confirm(false))
		deliveries, err := worker.Consume("orders", "", false, false, false, false, nil)
		nodetest.MustSucceed(t, err)

		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		for job := range jobs {
			d := <-deliveries
			if job%10 == 0 {
				confirm, err := publisher.PublishWithDeferredConfirm("", "failed", false, false, amqp091.Publishing{Body: d.Body})
				nodetest.MustSucceed(t, err)
				if _, err := confirm.WaitContext(ctx); err != nil {
					t.Fatalf("job %d was not moved: %v", job, err)
				}
			}
			nodetest.MustSucceed(t, d.Ack(false))
		}
	})
}

// fillUntilBlocked publishes a message every 100 ms, which lets the node measure each.
func fillUntilBlocked(t *testing.T, n *nodetest.Node, ch *amqp091.Channel, queue string, bytes int) {
	t.Helper()
	for id := n.Broker.View().Queue("/", queue).ID; !n.Broker.Blocked.Blocks(id); nodetest.PassTime(t, 100*time.Millisecond) {
		nodetest.MustSucceed(t, ch.Publish("", queue, false, false, amqp091.Publishing{Body: make([]byte, bytes)}))
	}
}

// withWorkedQuota runs a test beside a worker that has the first of 100 jobs of 10 kB.
func withWorkedQuota(t *testing.T, maxBytes string, test func(*testing.T, *nodetest.Node, <-chan amqp091.Delivery)) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		n := nodetest.Start(t, nodetest.SingleNodeConfig(t, "one")).AwaitReady()
		worker := n.Channel()
		nodetest.DeclareFilledQueue(t, worker, "orders", nil, 100, 10_000)
		n.ExpectCtl("", "set_vhost_limits", `{"max-bytes":`+maxBytes+`}`)

		nodetest.MustSucceed(t, worker.Qos(1, 0, false))
		deliveries, err := worker.Consume("orders", "", false, false, false, false, nil)
		nodetest.MustSucceed(t, err)
		nodetest.PassTime(t, 2*time.Second)
		test(t, n, deliveries)
	})
}

func TestAPublisherAtAQuotaLeavesRoomForFailedJobs(t *testing.T) {
	withWorkedQuota(t, "1000000", func(t *testing.T, n *nodetest.Node, _ <-chan amqp091.Delivery) {
		ch := n.Channel()
		nodetest.Declare(t, ch, "audit")
		nodetest.Declare(t, ch, "failed")

		fillUntilBlocked(t, n, ch, "audit", 10_000)
		if n.Broker.Blocked.Blocks(n.Broker.View().Queue("/", "failed").ID) {
			t.Error("the queue for failed jobs is blocked too")
		}
	})
}

func TestPublishersDoNotRefillAVHostAboveItsQuota(t *testing.T) {
	withWorkedQuota(t, "200000", func(t *testing.T, n *nodetest.Node, deliveries <-chan amqp091.Delivery) {
		ch := n.Channel()
		for job := range 100 {
			queue := fmt.Sprint("other", job%8)
			nodetest.Declare(t, ch, queue)
			if !n.Broker.Blocked.Blocks(n.Broker.View().Queue("/", queue).ID) {
				nodetest.MustSucceed(t, ch.Publish("", queue, false, false, amqp091.Publishing{Body: make([]byte, 10_000)}))
			}
			nodetest.MustSucceed(t, (<-deliveries).Ack(false))
			nodetest.PassTime(t, 200*time.Millisecond)
		}

		if used := n.Broker.QuotaUsage("/"); used > 300_000 {
			t.Errorf("the vhost holds %d bytes, with a quota of 200000", used)
		}
	})
}
