//go:build browser

package page

import (
	"net/url"
	"strconv"
	"testing"

	"warren/test/harness"
)

func TestAddRestartAndDeleteShovel(t *testing.T) {
	exe := chromium(t)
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
		b.wait(row + "?.innerText.includes(" + strconv.Quote(text) + ") || " +
			"(!document.querySelector('#page[data-loading]') && dispatchEvent(new Event('hashchange')), false)")
	}

	b.press("Add shovel")
	b.fill("name", "orders")
	b.fill("src-queue", "in")
	b.fill("dest-queue", "out")
	b.press("Save shovel")
	waitForRow("orders", "running")
	waitForRow("orders", "0/s")
	b.press("Restart")
	b.waitForText("Done")
	b.press("Delete")
	b.waitForText("Its source queue stays.")
	b.run("document.querySelector('form.ask').requestSubmit()")
	b.waitForText("There are no links.")

	// The source refuses the consumer, and its error quotes the name of the missing queue.
	apiRequest(t, n, "PUT", "parameters/shovel/%2F/"+url.PathEscape(xssName), map[string]any{"value": map[string]any{
		"src-uri": "amqp://", "src-queue": xssName, "src-predeclared": true, "dest-uri": "amqp://", "dest-queue": "out",
	}})
	waitForRow(xssName, "terminated")
	waitForRow(xssName, "no queue '"+xssName+"'")
	b.wait("!document.querySelector('main img')")
	b.visit("#/")
	b.waitForText("Link " + xssName + " ")
}
