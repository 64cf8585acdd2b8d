//go:build external

package sim

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"os"
	"strconv"
	"strings"
	"testing"
	"time"

	"warren/management/api"
	"warren/test/sim/queue/driver"
	"warren/test/sim/queue/model"
	"warren/test/sim/queue/ops"
	"warren/test/sim/runner"
	"warren/test/sim/schedule"
)

// TestModelAgainstRabbitMQ runs schedules without faults on a real RabbitMQ. A violation is a bug in the
// model or a difference between the brokers. RABBITMQ is a comma-separated list of nodes, each as
// amqp-address/http-address. It needs the plugins for management and for the exchanges that choose a queue.
func TestModelAgainstRabbitMQ(t *testing.T) {
	nodes := os.Getenv("RABBITMQ")
	if nodes == "" {
		t.Skip("RABBITMQ is not set")
	}
	broker := rabbitMQ(strings.Split(nodes, ","))
	traits := model.Broker{
		Latency: time.Second, ReordersRequests: true, ReordersReturns: true, HeaderBytes: 500, FailsAtDeletions: true, CachesPermissions: true,
		BlocksDeadLetters: true,
	}
	firstSeed := envNumber(t, "SEED", 1)
	for seed := firstSeed; seed < firstSeed+envNumber(t, "SCHEDULES", 20); seed++ {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			t.Parallel()
			s := schedule.Portable(uint64(seed))
			name := fmt.Sprintf("model-%d-%d-", os.Getpid(), seed)
			external := *s
			external.Clusters = nil // start no simulated cluster
			world := runner.NewWorld(&external)
			result := runner.Run(world, map[schedule.Workload]runner.Workload{schedule.Queue: driver.New(world, broker, name, traits)})
			t.Logf("%d messages", result.Messages)
			if len(result.Violations) > 0 {
				t.Errorf("%s\nthe history is in %s.log", formatViolations(result.Violations), saveReport(t, s, result, name))
			}
		})
	}
}

// rabbitMQ implements driver.Broker.
type rabbitMQ []string

func (r rabbitMQ) Node(index int) int { return index%len(r) + 1 }

func (r rabbitMQ) DialAMQP(ctx context.Context, node int) (net.Conn, error) {
	address, _, _ := strings.Cut(r[node-1], "/")
	return new(net.Dialer).DialContext(ctx, "tcp", address)
}

// DialSTOMP fails: portable schedules have no STOMP clients.
func (r rabbitMQ) DialSTOMP(context.Context, int) (net.Conn, error) {
	return nil, errors.ErrUnsupported
}

func (r rabbitMQ) HTTP(node int) (*http.Client, string) {
	_, address, _ := strings.Cut(r[node-1], "/")
	return &http.Client{Transport: r}, "http://" + address
}

// RoundTrip translates Warren's commands to requests of RabbitMQ's HTTP API.
func (r rabbitMQ) RoundTrip(request *http.Request) (*http.Response, error) {
	if request.URL.Path != api.ControlPath {
		return http.DefaultTransport.RoundTrip(request)
	}
	var c api.Request
	if err := json.NewDecoder(request.Body).Decode(&c); err != nil {
		return nil, err
	}
	method, path, fields := translateCommand(c)
	if method == "" {
		return nil, fmt.Errorf("%s has no equivalent in RabbitMQ's HTTP API", c.Verb)
	}
	body, err := json.Marshal(fields)
	if err != nil {
		return nil, err
	}
	translated, err := http.NewRequestWithContext(request.Context(), method, "http://"+request.URL.Host+"/api/"+path, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	translated.Header = request.Header.Clone()
	translated.Header.Set("Content-Type", "application/json")
	response, err := http.DefaultTransport.RoundTrip(translated)
	if err == nil && response.StatusCode < http.StatusMultipleChoices {
		response.Body.Close()
		response.StatusCode, response.Body = http.StatusOK, io.NopCloser(strings.NewReader("{}"))
	}
	return response, err
}

func translateCommand(c api.Request) (method, path string, body map[string]any) {
	args := append(c.Args, "", "", "", "")
	inVHost := c.VHost + "/" + args[0]
	policies := "policies/"
	if strings.Contains(c.Verb, "operator") {
		policies = "operator-policies/"
	}
	switch ops.Op(c.Verb) {
	case ops.SetPolicy, ops.SetOperatorPolicy:
		priority, _ := strconv.Atoi(c.Options["priority"])
		body = map[string]any{"pattern": args[1], "definition": json.RawMessage(args[2]), "priority": priority}
		if applyTo := c.Options["apply-to"]; applyTo != "" {
			body["apply-to"] = applyTo
		}
		return http.MethodPut, policies + inVHost, body
	case ops.ClearPolicy, ops.ClearOperatorPolicy:
		return http.MethodDelete, policies + inVHost, nil
	case ops.AddVHost:
		return http.MethodPut, "vhosts/" + args[0], map[string]any{}
	case ops.DeleteVHost:
		return http.MethodDelete, "vhosts/" + args[0], nil
	case ops.AddUser:
		return http.MethodPut, "users/" + args[0], map[string]any{"password": args[1], "tags": ""}
	case ops.DeleteUser:
		return http.MethodDelete, "users/" + args[0], nil
	case ops.SetPermissions:
		return http.MethodPut, "permissions/" + inVHost, map[string]any{"configure": args[1], "write": args[2], "read": args[3]}
	case ops.ClearPermissions:
		return http.MethodDelete, "permissions/" + inVHost, nil
	case ops.SetTopicPermissions:
		return http.MethodPut, "topic-permissions/" + inVHost, map[string]any{"exchange": args[1], "write": args[2], "read": args[3]}
	case ops.ClearTopicPermissions:
		return http.MethodDelete, "topic-permissions/" + inVHost, nil
	case ops.CloseUserConnections:
		return http.MethodDelete, "connections/username/" + args[0], nil
	case ops.ForcePurge:
		return http.MethodDelete, "queues/" + inVHost + "/contents", nil
	case ops.ForceDeleteQueue:
		query := url.Values{}
		for name, value := range c.Options {
			query.Set(name, value)
		}
		return http.MethodDelete, "queues/" + inVHost + "?" + query.Encode(), nil
	}
	return "", "", nil
}
