//go:build browser

// Package page tests the web UI in a real browser.
package page

import (
	"net/url"
	"os"
	"strconv"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"
	amqp "github.com/rabbitmq/amqp091-go"

	"warren/test/harness"
	"warren/test/harness/client"
)

func TestMain(m *testing.M) { os.Exit(harness.Main(m)) }

// xssName is a script injection attempt, used as the name of every test object.
const xssName = `<img src=x onerror=alert(1)>`

// apiRequest sends a request as guest and fails the test on an error status.
func apiRequest(t *testing.T, n *harness.Node, method, path string, body any) {
	t.Helper()
	client.Guest(n.HTTP()).Must(t, method, "/api/"+path, body)
}

// createXSSObjects creates one object of each kind named xssName, and a client with an unacknowledged
// message. It returns the connection's name.
func createXSSObjects(t *testing.T, n *harness.Node) (connection string) {
	t.Helper()
	escapedName := url.PathEscape(xssName)
	apiRequest(t, n, "PUT", "vhosts/"+escapedName, map[string]any{"description": xssName, "tags": xssName})
	apiRequest(t, n, "PUT", "users/"+escapedName, map[string]any{"password": "x", "tags": xssName})
	apiRequest(t, n, "PUT", "permissions/%2F/"+escapedName, map[string]any{"configure": xssName, "write": xssName, "read": xssName})
	apiRequest(t, n, "PUT", "policies/%2F/"+escapedName, map[string]any{"pattern": xssName, "definition": map[string]any{"max-length": 1000}, "apply-to": "queues"})
	apiRequest(t, n, "PUT", "exchanges/%2F/"+escapedName, map[string]any{"type": "topic", "durable": true, "arguments": map[string]any{"x": xssName}})
	apiRequest(t, n, "PUT", "queues/%2F/"+escapedName, map[string]any{"durable": true, "arguments": map[string]any{"x-dead-letter-exchange": xssName}})
	apiRequest(t, n, "POST", "bindings/%2F/e/"+escapedName+"/q/"+escapedName, map[string]any{"routing_key": xssName})
	apiRequest(t, n, "PUT", "vhost-limits/"+escapedName+"/max-queues", map[string]any{"value": 7})

	conn := client.ConnectConfig(t, n.URL(), amqp.Config{Properties: amqp.Table{"connection_name": xssName, "product": xssName}})
	ch := client.Open(t, conn)
	if err := ch.Confirm(false); err != nil {
		t.Fatal(err)
	}
	for _, body := range []string{xssName, `{"name":"` + xssName + `"}`} {
		confirm, err := ch.PublishWithDeferredConfirmWithContext(t.Context(), xssName, xssName, false, false, amqp.Publishing{
			Body: []byte(body), DeliveryMode: 2, ContentType: xssName, MessageId: xssName, Headers: amqp.Table{xssName: xssName},
		})
		if err != nil || !confirm.Wait() {
			t.Fatalf("publish: %v", err)
		}
	}
	if err := ch.Qos(1, 0, false); err != nil {
		t.Fatal(err)
	}
	deliveries, err := ch.Consume(xssName, xssName, false, false, false, false, nil)
	if err != nil {
		t.Fatal(err)
	}
	<-deliveries
	return conn.LocalAddr().String() + " -> " + n.AMQP()
}

func TestAllViewsEscapeNames(t *testing.T) {
	exe := requireChromium(t)
	n := harness.Start(t, 3).Node(1)
	connection := createXSSObjects(t, n)
	b := openBrowser(t, exe)
	b.login(n, "guest", "wrong")
	b.waitForText("Wrong user name or password.")
	b.fillField("password", "guest")
	b.click("Log in")
	b.waitForText("Findings")

	escapedName, escapedConn := url.PathEscape(xssName), url.PathEscape(connection)
	for _, view := range []struct{ address, wantText string }{
		{"#/", "Findings"}, {"#/queues", xssName}, {"#/exchanges", xssName}, {"#/connections", xssName}, {"#/channels", xssName}, {"#/consumers", xssName},
		{"#/nodes", "node1"}, {"#/nodes/node1", "Data directory"}, {"#/policies", xssName}, {"#/limits", xssName}, {"#/users", xssName}, {"#/users/" + escapedName, xssName},
		{"#/vhosts", xssName}, {"#/vhosts/" + escapedName, xssName}, {"#/definitions", "Upload"}, {"#/timeline?show=change", xssName}, {"#/timeline?show=client_error", "the password is wrong"}, {"#/exchanges/%2F/" + escapedName, xssName}, {"#/connections/" + escapedConn, xssName},
		{"#/channels/" + escapedConn + "%20(1)", xssName}, {"#/queues/%2F/" + escapedName, xssName}, {"#/queues/%2F/" + escapedName + "?at=1", "onerror"},
		{"#/queues/%2F/" + escapedName + "?tab=consumers", xssName}, {"#/queues/%2F/" + escapedName + "?tab=bindings", xssName}, {"#/queues/%2F/" + escapedName + "?tab=settings", xssName},
		{"#/queues/%2F/" + escapedName + "?tab=replicas", "follower"}, {"#/mqtt", "Retained messages"}, {"#/trash", "The trash is empty."},
		{"#/timeline", xssName}, {"#/find-message?id=" + url.QueryEscape(xssName), "is ready in queue " + xssName},
		{"#/queues/%2F/" + escapedName + "?tab=charts&range=86400", "queue.declare " + xssName},
	} {
		b.runActions(chromedp.EmulateViewport(1280, 800))
		b.visit(view.address)
		b.waitForText(view.wantText)
		b.checkAccessibility(view.address)
		b.runActions(chromedp.EmulateViewport(360, 740))
		b.waitUntil("innerWidth === 360 && document.documentElement.scrollWidth <= innerWidth")
	}
	paint, err := chromedp.Run(b.tab, chromedp.Evaluate[float64]("performance.getEntriesByName('first-contentful-paint')[0]?.startTime ?? 0"))
	t.Logf("first paint after %.0f ms (error: %v)", paint, err)
}

func TestCreateBrowseAndDeleteQueue(t *testing.T) {
	exe := requireChromium(t)
	n := harness.Start(t, 3).Node(1)
	b := openBrowser(t, exe)
	b.login(n, "guest", "guest")
	b.waitForText("Findings")
	b.visit("#/queues")
	b.click("Add queue")
	b.fillField("name", "greetings")
	b.click("Add queue")
	b.click("greetings")
	b.waitForText("The queue is empty.")
	b.click("Publish message")
	b.fillField("payload", `{"to": "Ada"}`)
	b.click("Publish message")
	b.waitForText("Message published.")
	b.clickSelector(".messages .row")
	b.waitUntil(`document.querySelector('pre.body')?.innerText === '{\n  "to": "Ada"\n}'`)
	b.click("Delete queue")
	b.waitForText("1 message will be deleted.")
	b.click("Delete queue")
	b.waitUntil("location.hash.startsWith('#/queues') && document.querySelector('.view')?.innerText.includes('greetings') === false")
}

func TestSendBackDeadLetters(t *testing.T) {
	exe := requireChromium(t)
	n := harness.Start(t, 3).Node(1)
	apiRequest(t, n, "PUT", "queues/%2F/dead", map[string]any{"durable": true})
	apiRequest(t, n, "PUT", "queues/%2F/work", map[string]any{"durable": true, "arguments": map[string]any{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead"}})
	apiRequest(t, n, "POST", "exchanges/%2F/amq.default/publish", map[string]any{"properties": map[string]any{"delivery_mode": 2}, "routing_key": "work", "payload": "stuck", "payload_encoding": "string"})
	apiRequest(t, n, "POST", "queues/%2F/work/get", map[string]any{"count": 1, "ackmode": "reject_requeue_false", "encoding": "auto"})
	b := openBrowser(t, exe)
	b.login(n, "guest", "guest")
	b.waitForText("Findings")
	b.visit("#/queues/%2F/dead")
	b.waitForText("Rejected in work")
	b.click("Send back the only message")
	b.waitForText("Each dead letter will return")
	b.click("Send back the only message")
	b.waitForText("Moved 1")
	b.waitForText("The queue is empty.")
	b.visit("#/queues/%2F/work")
	b.waitUntil("document.querySelector('.messages .start')?.innerText === 'stuck'")
}

func TestLatestMoveShown(t *testing.T) {
	exe := requireChromium(t)
	n := harness.Start(t, 1, "--join", "").Node(1)
	for _, queue := range []string{"from", "to"} {
		apiRequest(t, n, "PUT", "queues/%2F/"+queue, map[string]any{"durable": true})
	}
	b := openBrowser(t, exe)
	b.login(n, "guest", "guest")
	b.waitForText("Findings")
	for size := 1; size <= 6; size++ {
		for range size {
			apiRequest(t, n, "POST", "exchanges/%2F/amq.default/publish", map[string]any{"properties": map[string]any{}, "routing_key": "from", "payload": "x", "payload_encoding": "string"})
		}
		apiRequest(t, n, "POST", "warren/queues/%2F/from/moves", map[string]any{"to": map[string]any{"queue": "to"}})
		b.visit("#/queues/%2F/from")
		b.waitForText("Moved " + strconv.Itoa(size))
	}
}

func TestOutOfRangePageShowsFirstPage(t *testing.T) {
	exe := requireChromium(t)
	n := harness.Start(t, 1, "--join", "").Node(1)
	apiRequest(t, n, "PUT", "queues/%2F/letters", map[string]any{"durable": true})
	b := openBrowser(t, exe)
	b.login(n, "guest", "guest")
	b.waitForText("Findings")
	b.visit("#/queues?page=2")
	b.waitForText("letters")
}

func TestSwitchToAnotherNode(t *testing.T) {
	exe := requireChromium(t)
	c := harness.Start(t, 3)
	b := openBrowser(t, exe)
	b.login(c.Node(1), "guest", "guest")
	b.waitForText("All is well: 3 nodes")
	c.Node(3).Kill()
	b.waitForText("the loss of another node can stop it")
	c.Node(3).Start()
	b.waitForText("All is well: 3 nodes")
	b.visit("#/nodes")
	c.Node(1).Kill()
	b.waitForText("node1 has not responded")
	b.click("node2")
	b.waitUntil("location.origin === '" + c.Node(2).HTTP() + "' && location.hash === '#/nodes'")
	b.waitForText("Groups") // the session is valid on this node too
	if strings.Contains(b.pageText(), "Log in") {
		t.Error("the second node shows the login form, want the session to stay valid")
	}
}
