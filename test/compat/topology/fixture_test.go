// Package topology makes the HTTP calls of RabbitMQ's Messaging Topology Operator, with the operator's client
// library, on three real nodes. It runs neither the operator nor Kubernetes.
package topology

import (
	"fmt"
	"net/http"
	"net/url"
	"os"
	"reflect"
	"testing"

	rabbithole "github.com/michaelklishin/rabbit-hole/v3"
	"github.com/rabbitmq/amqp091-go"

	"warren/test/harness"
)

const nodeCount = 3

type (
	table = map[string]any
	call  = func() (*http.Response, error)
)

func TestMain(m *testing.M) { os.Exit(harness.Main(m)) }

// TestOperatorCalls creates, updates and deletes each kind of resource, in a vhost of its own.
func TestOperatorCalls(t *testing.T) {
	cluster := harness.Start(t, nodeCount)
	for kind, test := range map[string]func(*operator){
		"Vhost":            testVhost,
		"User":             testUser,
		"Permission":       testPermission,
		"TopicPermission":  testTopicPermission,
		"Queue":            testQueue,
		"QueueInUse":       testQueueInUse,
		"Exchange":         testExchange,
		"Binding":          testBinding,
		"BindingArguments": testBindingArguments,
		"SuperStream":      testSuperStream,
		"Policy":           testPolicy,
		"OperatorPolicy":   testOperatorPolicy,
		"Shovel":           testShovel,
		"Federation":       testFederation,
		"DeletedVhost":     testDeletedVhost,
	} {
		t.Run(kind, func(t *testing.T) {
			o := &operator{T: t, cluster: cluster, vhost: "team/" + kind}
			o.apply(func() (*http.Response, error) { return o.api().PutVhost(o.vhost, rabbithole.VhostSettings{}) })
			test(o)
		})
	}
}

type operator struct {
	*testing.T
	cluster *harness.Cluster
	vhost   string
	calls   int
}

// api returns a client of the next node, because a Service spreads the calls.
func (o *operator) api() *rabbithole.Client {
	o.calls++
	client, err := rabbithole.NewClient(o.cluster.Node(o.calls%nodeCount+1).HTTP(), "guest", "guest")
	o.check(err)
	return client
}

// apply makes a call twice, as repeated reconciliations do. The library accepts 404 for a deletion, like the operator.
func (o *operator) apply(c call) {
	o.Helper()
	for range 2 {
		o.succeed(c())
	}
}

func (o *operator) succeed(resp *http.Response, err error) {
	o.Helper()
	o.check(err)
	resp.Body.Close()
	if resp.StatusCode >= http.StatusMultipleChoices && resp.StatusCode != http.StatusNotFound {
		o.Fatalf("%s %s: %s", resp.Request.Method, resp.Request.URL, resp.Status)
	}
}

func (o *operator) check(err error) {
	o.Helper()
	if err != nil {
		o.Fatal(err)
	}
}

func (o *operator) equal(what string, got, want any) {
	o.Helper()
	if !reflect.DeepEqual(got, want) {
		o.Errorf("%s: got %#v, want %#v", what, got, want)
	}
}

// wantGone requires the exact error with which the operator compares a missing object.
func (o *operator) wantGone(_ any, err error) {
	o.Helper()
	o.equal("error", err, rabbithole.ErrorResponse{StatusCode: http.StatusNotFound, Message: "Object Not Found", Reason: "Not Found"})
}

func (o *operator) await(what string, ok func() bool) {
	o.Helper()
	harness.Await(o.T, what, ok, func() string { return "in the vhost " + o.vhost })
}

func (o *operator) uri(user, password string) string {
	return fmt.Sprintf("amqp://%s@%s/%s", url.UserPassword(user, password), o.cluster.Node(1).AMQP(), url.PathEscape(o.vhost))
}

func (o *operator) canConnect(user, password string) bool {
	conn, err := amqp091.Dial(o.uri(user, password))
	if err != nil {
		return false
	}
	conn.Close()
	return true
}

func (o *operator) channel() *amqp091.Channel {
	o.Helper()
	conn, err := amqp091.Dial(o.uri("guest", "guest"))
	o.check(err)
	o.Cleanup(func() { conn.Close() })
	ch, err := conn.Channel()
	o.check(err)
	o.check(ch.Confirm(false))
	return ch
}

func (o *operator) publish(exchange, key string) {
	o.Helper()
	confirm, err := o.channel().PublishWithDeferredConfirm(exchange, key, false, false, amqp091.Publishing{Body: []byte("job")})
	o.check(err)
	o.equal("confirm", confirm.Wait(), true)
}

func (o *operator) queue(name string) *rabbithole.DetailedQueueInfo {
	o.Helper()
	q, err := o.api().GetQueue(o.vhost, name)
	o.check(err)
	return q
}

func (o *operator) awaitMessage(queue string) {
	o.Helper()
	o.await("a message in "+queue, func() bool { return o.queue(queue).Messages == 1 })
}

func (o *operator) declareQueue(name, kind string) {
	o.Helper()
	o.apply(func() (*http.Response, error) {
		return o.api().DeclareQueue(o.vhost, name, rabbithole.QueueSettings{Type: kind, Durable: true})
	})
}

func (o *operator) declareExchange(name, kind string) {
	o.Helper()
	o.apply(func() (*http.Response, error) {
		return o.api().DeclareExchange(o.vhost, name, rabbithole.ExchangeSettings{Type: kind, Durable: true})
	})
}
