package rabbitmq

import (
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"slices"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"warren/test/harness"
	"warren/test/harness/client"
)

func TestMain(m *testing.M) { os.Exit(harness.Main(m)) }

type object = map[string]any

// broker is one test's vhost at RabbitMQ or Warren. Its methods fail the test on an error.
type broker struct {
	t             *testing.T
	uri           string // with the login and the vhost
	vhost         string
	managementURL string
	login         *url.Userinfo
	conn          *amqp091.Connection
}

// newBrokers starts a Warren node with the given flags, and creates a vhost of the same name at both brokers.
func newBrokers(t *testing.T, flags ...string) (rabbit, warren *broker) {
	amqp, web := os.Getenv("RABBITMQ_URL"), os.Getenv("RABBITMQ_HTTP")
	if amqp == "" || web == "" {
		t.Skip("needs RABBITMQ_URL and RABBITMQ_HTTP")
	}
	node, vhost := startWarren(t, 1, flags...), "interop-"+rand.Text()
	return newBroker(t, amqp, web, vhost), newBroker(t, node.URL(), node.HTTP(), vhost)
}

// startWarren starts a cluster and returns its first node.
func startWarren(t *testing.T, size int, flags ...string) *harness.Node {
	if size == 1 {
		flags = append([]string{"--join", ""}, flags...)
	}
	return harness.Start(t, size, flags...).Node(1)
}

func newBroker(t *testing.T, amqp, web, vhost string) *broker {
	b := &broker{t: t, vhost: vhost, managementURL: web}
	u, err := url.Parse(amqp)
	b.check(err)
	u.Path, u.RawPath = "/"+vhost, ""
	b.uri, b.login = u.String(), u.User
	b.mustRequest(http.MethodPut, "/api/vhosts/"+vhost, object{}, nil)
	t.Cleanup(func() { b.request(http.MethodDelete, "/api/vhosts/"+vhost, nil) })
	b.mustRequest(http.MethodPut, "/api/permissions/"+vhost+"/"+u.User.Username(), object{"configure": ".*", "write": ".*", "read": ".*"}, nil)
	b.conn, err = amqp091.Dial(b.uri)
	b.check(err)
	t.Cleanup(func() { b.conn.Close() })
	return b
}

// localURI returns the URI under which the broker's own links reach the vhost.
func (b *broker) localURI() string { return "amqp:///" + b.vhost }

func (b *broker) check(err error) {
	b.t.Helper()
	if err != nil {
		b.t.Fatal(err)
	}
}

func (b *broker) request(method, path string, body any) (status int, response []byte) {
	b.t.Helper()
	password, _ := b.login.Password()
	r := client.API{URL: b.managementURL, User: b.login.Username(), Password: password, Web: http.DefaultClient}.Do(b.t, method, path, body)
	return r.StatusCode, r.Body
}

// mustRequest is like request, but requires success. It decodes the response into result unless that is nil.
func (b *broker) mustRequest(method, path string, body, result any) {
	b.t.Helper()
	status, response := b.request(method, path, body)
	if status >= http.StatusMultipleChoices {
		b.t.Fatalf("%s %s: status %d: %s", method, path, status, response)
	}
	if result != nil {
		b.check(json.Unmarshal(response, result))
	}
}

func (b *broker) parameterPath(component, name string) string {
	return "/api/parameters/" + component + "/" + b.vhost + "/" + name
}

func (b *broker) setParameter(component, name string, value any) {
	b.t.Helper()
	b.mustRequest(http.MethodPut, b.parameterPath(component, name), object{"value": value}, nil)
}

// awaitStatus waits until the list at /api/RESOURCE/VHOST has an object that satisfies ok.
func (b *broker) awaitStatus(resource string, ok func(object) bool) {
	b.t.Helper()
	var all []object
	harness.Await(b.t, "a status in "+resource, func() bool {
		all = nil
		b.mustRequest(http.MethodGet, "/api/"+resource+"/"+b.vhost, nil, &all)
		return slices.ContainsFunc(all, ok)
	}, func() string { return fmt.Sprint(all) })
}

func (b *broker) withChannel(do func(ch *amqp091.Channel) error) {
	b.t.Helper()
	ch, err := b.conn.Channel()
	b.check(err)
	defer ch.Close()
	b.check(do(ch))
}

func (b *broker) declareQueue(name string, args amqp091.Table) {
	b.t.Helper()
	b.withChannel(func(ch *amqp091.Channel) error {
		_, err := ch.QueueDeclare(name, true, false, false, false, args)
		return err
	})
}

// publish publishes messages, and waits until all are confirmed.
func (b *broker) publish(exchange, key string, messages ...amqp091.Publishing) {
	b.t.Helper()
	b.withChannel(func(ch *amqp091.Channel) error {
		b.check(ch.Confirm(false))
		confirms := ch.NotifyPublish(make(chan amqp091.Confirmation, len(messages)))
		for _, m := range messages {
			b.check(ch.Publish(exchange, key, false, false, m))
		}
		for range messages {
			if !(<-confirms).Ack {
				return errors.New("a message was not confirmed")
			}
		}
		return nil
	})
}

// readyCount returns the number of ready messages in a queue, or -1 if the queue does not exist.
func (b *broker) readyCount(queue string) (count int) {
	b.t.Helper()
	b.withChannel(func(ch *amqp091.Channel) error {
		q, err := ch.QueueDeclarePassive(queue, true, false, false, false, nil)
		count = q.Messages
		if amqpErr, ok := errors.AsType[*amqp091.Error](err); ok && amqpErr.Code == amqp091.NotFound {
			count, err = -1, nil
		}
		return err
	})
	return count
}

func (b *broker) awaitReady(queue string, count int) {
	b.t.Helper()
	harness.Await(b.t, fmt.Sprintf("%d ready messages in %s", count, queue),
		func() bool { return b.readyCount(queue) == count }, func() string { return fmt.Sprint(b.readyCount(queue)) })
}

// drain waits until a queue has exactly count ready messages, and removes them.
func (b *broker) drain(queue string, count int) (deliveries []amqp091.Delivery) {
	b.t.Helper()
	b.awaitReady(queue, count)
	b.withChannel(func(ch *amqp091.Channel) error {
		for range count {
			d, ok, err := ch.Get(queue, true)
			if !ok {
				return fmt.Errorf("%s has lost a message: %v", queue, err)
			}
			deliveries = append(deliveries, d)
		}
		return nil
	})
	return deliveries
}
