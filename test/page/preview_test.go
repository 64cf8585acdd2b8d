//go:build browser

package page

import (
	"testing"

	"warren/test/harness"
	"warren/test/harness/client"
)

type object = map[string]any

func TestRoutingPermissionAndPolicyPreviews(t *testing.T) {
	exe := requireChromium(t)
	n := harness.Start(t, 3).Node(1)
	apiRequest(t, n, "PUT", "queues/%2F/letters", object{"durable": true})
	apiRequest(t, n, "PUT", "queues/%2F/strays", object{"durable": true})
	apiRequest(t, n, "PUT", "exchanges/%2F/rest", object{"type": "fanout", "durable": true})
	apiRequest(t, n, "PUT", "exchanges/%2F/post", object{"type": "topic", "durable": true, "arguments": object{"alternate-exchange": "rest"}})
	apiRequest(t, n, "POST", "bindings/%2F/e/post/q/letters", object{"routing_key": "to.#"})
	apiRequest(t, n, "POST", "bindings/%2F/e/rest/q/strays", object{"routing_key": ""})
	apiRequest(t, n, "PUT", "users/ada", object{"password": "x", "tags": "management"})
	apiRequest(t, n, "PUT", "permissions/%2F/ada", object{"configure": "", "write": "^post$", "read": "^letters$"})
	b := openBrowser(t, exe)
	b.login(n, "guest", "guest")
	b.waitForText("Findings")

	b.visit("#/exchanges/%2F/post?tab=route")
	b.fillField("key", "to.ada")
	b.click("Test routing")
	b.waitForText("The key “to.ada” reaches 1 queue.")
	b.waitForText("by the binding to.# → letters queue")
	b.fillField("key", "elsewhere")
	b.click("Test routing")
	b.waitForText("no binding matches; by the alternate exchange → rest exchange")
	b.click("strays")
	b.waitUntil("location.hash === '#/queues/%2F/strays'")

	b.visit("#/users/ada")
	b.withElement(query("form:has([name=name])"), "x.scrollIntoView()")
	b.fillField("name", "letters")
	b.click("Check permissions")
	b.waitUntil("[...document.querySelectorAll('.answer tbody tr')].map((x) => x.cells[1].innerText + x.cells[3].innerText).join() === '✕ noempty: allows nothing,✕ no^post$,✓ yes^letters$'")

	b.visit("#/policies?open=policy")
	b.fillField("name", "short")
	b.fillField("pattern", "^l")
	b.runScript(`for (const [i, text] of ['max-length', '10'].entries()) {
		const x = document.querySelectorAll('.argument input')[i];
		x.value = text;
		x.dispatchEvent(new Event('input'));
	}`)
	b.waitForText("This policy would change 1 queue:")
	b.waitUntil("[...document.querySelector('.preview tbody tr').cells].map((x) => x.innerText.replace(/\\s+/g, ' ')).join('; ').endsWith('max-length: not set no policy; max-length: 10 policy short')")
}

func TestPolicyPreviewCountsMessages(t *testing.T) {
	exe := requireChromium(t)
	n := harness.Start(t, 3).Node(1)
	apiRequest(t, n, "PUT", "queues/%2F/orders", object{"durable": true})
	apiRequest(t, n, "PUT", "queues/%2F/offers", object{"durable": true})
	apiRequest(t, n, "PUT", "policies/%2F/generous", object{"pattern": "^o", "priority": 1, "definition": object{"max-length": 100}})
	apiRequest(t, n, "PUT", "policies/%2F/strict", object{"pattern": "^o", "definition": object{"max-length": 1}})
	for range 5 {
		apiRequest(t, n, "POST", "exchanges/%2F/amq.default/publish", object{
			"routing_key": "orders", "payload": "m", "payload_encoding": "string", "properties": object{},
		})
	}
	b := openBrowser(t, exe)
	b.login(n, "guest", "guest")
	b.waitForText("Findings")
	b.visit("#/policies")
	b.click("Edit")
	b.waitForText("This policy would change no existing queue")
	b.withElement("document.querySelectorAll('.argument input')[1]", "x.value = '2'; x.dispatchEvent(new Event('input'))")
	b.waitForText("Messages that would be removed: 3 deleted at once.")
	b.click("Delete")
	b.waitForText("Messages that would be removed: 4 deleted at once.")
}

func TestSendAndDropDelayedMessages(t *testing.T) {
	exe := requireChromium(t)
	n := harness.Start(t, 3).Node(1)
	apiRequest(t, n, "PUT", "queues/%2F/letters", object{"durable": true})
	apiRequest(t, n, "PUT", "exchanges/%2F/later", object{"type": "x-delayed-message", "durable": true, "arguments": object{"x-delayed-type": "fanout"}})
	apiRequest(t, n, "POST", "bindings/%2F/e/later/q/letters", object{"routing_key": ""})
	for i, key := range []string{"third", "first", "second"} {
		delay := []int{3, 1, 2}[i] * 3_600_000
		apiRequest(t, n, "POST", "exchanges/%2F/later/publish", object{
			"routing_key": key, "payload": key, "payload_encoding": "string", "properties": object{"headers": object{"x-delay": delay}},
		})
	}
	b := openBrowser(t, exe)
	b.login(n, "guest", "guest")
	b.waitForText("Findings")
	b.visit("#/exchanges/%2F/later?tab=delayed")
	delayedKeysEqual := "[...document.querySelectorAll('tr:has(.buttons) code')].map((x) => x.innerText).join() === "
	b.waitUntil(delayedKeysEqual + "'first,second,third'")
	b.click("Send now") // clicks the button in the first row
	b.clickSelector(".ask button.main:enabled")
	b.waitForText("Sent the message")
	b.waitUntil(delayedKeysEqual + "'second,third'")
	b.click("Cancel message")
	b.waitForText("The message will be deleted without being delivered.")
	b.click("Cancel message")
	b.waitForText("Cancelled the message")
	b.waitUntil(delayedKeysEqual + "'third'")
	b.click("Undo")
	b.waitForText("Undone. 1 message was returned.")
	b.waitUntil(delayedKeysEqual + "'second,third'")
	b.visit("#/queues/%2F/letters")
	b.waitUntil("document.querySelectorAll('.messages .row').length === 1 && document.querySelector('.messages .row .key').innerText === 'first'")
}

func TestImportShowsItsDamageFirst(t *testing.T) {
	exe := requireChromium(t)
	n := harness.Start(t, 3).Node(1)
	apiRequest(t, n, "PUT", "queues/%2F/orders", object{"durable": true})
	apiRequest(t, n, "PUT", "policies/%2F/letters", object{"pattern": "^o", "definition": object{"dead-letter-exchange": "amq.fanout"}})
	for range 5 {
		apiRequest(t, n, "POST", "exchanges/%2F/amq.default/publish", object{
			"routing_key": "orders", "payload": "m", "payload_encoding": "string", "properties": object{},
		})
	}
	b := openBrowser(t, exe)
	b.login(n, "guest", "guest")
	b.waitForText("Findings")
	b.visit("#/definitions")

	// The form is submitted before the preview can arrive.
	b.withElement(query("[name=file]"), `
		const policies = [{ vhost: '/', name: 'small', pattern: '.*', priority: 1, definition: { 'max-length': 2 } }];
		const choice = new DataTransfer();
		choice.items.add(new File([JSON.stringify({ policies })], 'staging.json'));
		x.files = choice.files;
		x.dispatchEvent(new Event('change'));
		x.form.requestSubmit();`)
	b.waitForText("Messages that would be removed: 3 deleted at once.")
	b.waitForText("Queue orders would lose the dead-letter exchange of policy letters, because policy small takes precedence.")

	client.Guest(n.HTTP()).Want(t, 404, "GET", "/api/policies/%2F/small", nil)

	b.click("Upload definitions")
	b.waitForText("Imported staging.json")
}
