//go:build browser

package page

import (
	"net/url"
	"strconv"
	"testing"

	"warren/test/harness"
)

func TestAddRestartAndDeleteShovel(t *testing.T) {
	exe := requireChromium(t)
	n := harness.Start(t, 1, "--join", "").Node(1)
	b := openBrowser(t, exe)
	b.login(n, "guest", "guest")
	b.waitForText("Links")
	b.visit("#/links")
	// waitForRow waits until a link's row contains text. It dispatches hashchange to reload the list without
	// waiting for the next poll.
	waitForRow := func(name, text string) {
		t.Helper()
		row := "[...document.querySelectorAll('tbody tr')].find((x) => x.innerText.startsWith(" + strconv.Quote(name) + "))"
		b.waitUntil(row + "?.innerText.includes(" + strconv.Quote(text) + ") || " +
			"(!document.querySelector('#page[data-loading]') && dispatchEvent(new Event('hashchange')), false)")
	}

	b.click("Add shovel")
	b.fillField("name", "orders")
	b.fillField("src-queue", "in")
	b.fillField("dest-queue", "out")
	b.click("Save shovel")
	waitForRow("orders", "running")
	waitForRow("orders", "0/s")
	b.visit("#/map")
	b.waitUntil("[...document.querySelectorAll('.map-publisher .map-name, .map-consumer .map-name')].map((x) => x.textContent).join() === 'orders,orders'")
	b.visit("#/links")
	b.click("Restart")
	b.waitForText("Done")
	b.click("Delete")
	b.waitForText("Its source queue stays.")
	b.withElement(query("form.ask"), "x.requestSubmit()")
	b.waitForText("There are no links.")

	b.click("Add shovel")
	b.fillField("name", "bridge")
	b.selectOption("src-protocol", "amqp10")
	b.fillField("src-address", "/queues/in")
	b.fillField("dest-queue", "out")
	b.click("Save shovel")
	waitForRow("bridge", "running")
	waitForRow("bridge", "/queues/in")

	// The source refuses the consumer, and its error quotes the name of the missing queue.
	apiRequest(t, n, "PUT", "parameters/shovel/%2F/"+url.PathEscape(xssName), map[string]any{"value": map[string]any{
		"src-uri": "amqp://", "src-queue": xssName, "src-predeclared": true, "dest-uri": "amqp://", "dest-queue": "out",
	}})
	waitForRow(xssName, "terminated")
	waitForRow(xssName, "no queue '"+xssName+"'")
	b.waitUntil("!document.querySelector('main img')")
	b.visit("#/")
	b.waitForText("Link " + xssName + " ")
}
