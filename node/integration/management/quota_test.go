package management

import (
	"context"
	"encoding/json"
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
