//go:build browser

package page

import (
	"net/http"
	"reflect"
	"strconv"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"warren/mq/queuearg"
	"warren/test/harness"
	"warren/test/harness/client"
)

// setArgument types a value into the row of an argument, or into the empty row.
func (b *browser) setArgument(key, value string) {
	b.t.Helper()
	row := func(key string) string {
		return "[...document.querySelectorAll('.argument')].find((x) => x.firstChild.value === " + strconv.Quote(key) + ")"
	}
	enter := func(index, text string) string {
		return "const input = x.children[" + index + "]; input.value = " + strconv.Quote(text) + "; input.dispatchEvent(new Event('input'))"
	}

	b.withElement(row(key)+" ?? "+row(""), enter("0", key))
	b.withElement(row(key), enter("1", value))
}

func (b *browser) waitForRows(selector, want string) {
	b.t.Helper()
	rows := "[...document.querySelectorAll('" + selector + " tbody tr')].map((r) => [...r.cells].map((x) => x.innerText)).sort().join(';')"
	b.waitUntil(rows + ".replaceAll('\\u202f', ' ') === " + strconv.Quote(want))
}

func wantDeclaration(t *testing.T, n *harness.Node, path string, durable bool, arguments object) {
	t.Helper()
	var q struct {
		Durable   bool
		Arguments object
	}
	client.Guest(n.HTTP()).Decode(t, http.StatusOK, "GET", "/api/"+path, nil, &q)
	delete(q.Arguments, "x-queue-type")

	if q.Durable != durable || !reflect.DeepEqual(q.Arguments, arguments) {
		t.Errorf("%s has durable=%t and %v, want %t and %v", path, q.Durable, q.Arguments, durable, arguments)
	}
}

// captureTab is like captureState, for what is below the tabs.
func (b *browser) captureTab(name string) {
	b.t.Helper()
	b.withElement(query(".tabs"), "scrollBy(0, x.getBoundingClientRect().top - 56)")
	b.captureState(name)
}

const applyIsDisabled = "document.querySelector('.form button.main').disabled"

func TestChangeQueueAndFinish(t *testing.T) {
	b, n := openWithTrash(t)
	queue, table := queuePath("/", xssName), object{"kept": true}
	old := amqp.Table{"x-expires": int64(3_600_000), "x-table": amqp.Table(table), "x-queue-type": "classic"}
	ch := client.Channel(t, n.URL())
	declareOld := func() error {
		_, err := ch.QueueDeclare(xssName, false, false, false, false, old)
		return err
	}
	if err := declareOld(); err != nil {
		t.Fatal(err)
	}

	b.visit("#/" + queue + "?tab=settings")
	b.click("Change queue")
	b.waitForText("Nothing would change.")
	b.waitUntil(applyIsDisabled)
	b.clickSelector(".queue-fixed summary")
	b.waitForText("x-queue-type: classic\nFixed, because " + queuearg.Argument("x-queue-type").Fixed)

	b.setArgument("x-message-ttl", "-1")
	b.waitForText("x-message-ttl must be an integer from 0")
	b.waitUntil(applyIsDisabled)
	b.captureTab("change-refused")

	b.clickSelector(".queue-fixed summary")
	b.setArgument("x-message-ttl", "60000")
	b.setArgument(xssName, xssName)
	b.clickSelector("[aria-label='Remove x-expires']")
	b.clickSelector("[name=durable]")
	b.waitForRows(".preview", xssName+",not set,"+xssName+";durable,false,true;x-expires,1 h,not set;x-message-ttl,not set,1 min")
	b.checkAccessibility(queue)
	b.captureTab("change-preview")
	wantDeclaration(t, n, queue, false, object{"x-expires": 3.6e6, "x-table": table})

	b.click("Apply change")
	b.waitForText("The queue was changed.")
	wantDeclaration(t, n, queue, true, object{"x-message-ttl": 60000.0, "x-table": table, xssName: xssName})
	b.waitForText("not since the change")

	if err := declareOld(); err != nil {
		t.Fatalf("the former declaration is refused: %v", err)
	}
	b.waitUntil(`/ago$/.test(document.querySelector('.queue-former tbody tr').innerText.trim())`)
	b.waitUntil("[...document.querySelectorAll('.queue-former b')].map((x) => x.innerText.split(':')[0]).join() === " + strconv.Quote(xssName+",durable,x-expires,x-message-ttl"))
	b.captureTab("change-former")

	b.visit("#/queues")
	b.waitUntil(query("tbody .queue-changed"))
	b.captureState("change-list")
	b.click("change unfinished")
	b.click("Finish change")
	b.waitForText("then fails with 406")
	b.captureTab("change-finish")
	b.clickSelector("form.ask button.main")
	b.waitUntil("!document.querySelector('.queue-former, .queue-changed')")
	if err := declareOld(); err == nil {
		t.Error("the former declaration is accepted after the change was finished")
	}
}

func TestChangeOfQueueOffersUndo(t *testing.T) {
	b, n := openWithTrash(t)
	queue := fillQueue(t, n, "/", xssName, 5)
	lowerLimit := func(limit, preview string) {
		b.click("Change queue")
		b.setArgument("x-max-length", limit)
		b.waitForText(preview)
		b.waitForText("The trash keeps them for up to")
	}

	b.visit("#/" + queue + "?tab=settings")
	lowerLimit("4", "1 message would be dropped.")
	b.clickSelector("[name=permanent]")
	b.click("Apply change")
	b.waitForText("The queue was changed.")

	lowerLimit("1", "3 messages would be dropped.")
	b.captureTab("change-drops")
	b.click("Apply change")
	b.waitForText("The change of queue " + xssName + " dropped 3 messages.")
	wantTrashEntries(t, n, 1)
	b.captureState("change-undo")

	// The limit refuses the undo, and the offer outlasts its removal.
	b.click("Undo")
	b.waitForText("An undo does not change the queue back.")
	b.click("Change queue")
	b.clickSelector("[aria-label='Remove x-max-length']")
	b.click("Apply change")
	b.waitForText("The queue was changed.")
	b.click("Try again")
	b.waitForText("3 messages were returned.")
	b.waitForMessages(queue, 4)
}

func TestChangeOfQueueNeedsPermission(t *testing.T) {
	exe := requireChromium(t)
	n := harness.Start(t, 1, "--join", "").Node(1)
	apiRequest(t, n, "PUT", "users/max", object{"password": "max", "tags": "management"})
	apiRequest(t, n, "PUT", "permissions/%2F/max", object{"configure": "^own$", "write": ".*", "read": ".*"})
	for _, name := range []string{"own", "other"} {
		apiRequest(t, n, "POST", "warren/"+fillQueue(t, n, "/", name, 0)+"/change", object{"set": object{"x-max-length": 5}})
	}

	b := openBrowser(t, exe)
	b.login(n, "max", "max")
	b.visit("#/queues/%2F/other?tab=settings&open=change")
	b.waitForText("requires the permission to configure it")
	b.waitForText("Former declarations")
	b.waitUntil("!document.querySelector('.form, .queue-former button')")

	b.visit("#/queues/%2F/own?tab=settings&open=change")
	b.waitUntil("document.querySelector('.form') && document.querySelector('.queue-former button')")
	if refusals := listRefusals(t, n, "max"); len(refusals) > 0 {
		t.Errorf("refusals = %v, want none", refusals)
	}
}
