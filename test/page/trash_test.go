//go:build browser

package page

import (
	"fmt"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strconv"
	"testing"

	"github.com/chromedp/chromedp"

	"warren/test/harness"
	"warren/test/harness/client"
)

// openWithTrash starts one node, waits until its trash is on, and logs in.
func openWithTrash(t *testing.T) (*browser, *harness.Node) {
	t.Helper()
	exe := requireChromium(t)
	n := harness.Start(t, 1, "--join", "").Node(1)
	b := openBrowser(t, exe)
	harness.Await(t, "the trash is on", func() bool { return readTrash(t, n).RetentionMs > 0 }, b.pageText)

	b.login(n, "guest", "guest")
	b.waitForText("Findings")
	return b, n
}

type trashListing struct {
	RetentionMs int64 `json:"retention_ms"`
	Total       int   `json:"total"`
}

func readTrash(t *testing.T, n *harness.Node) (listing trashListing) {
	t.Helper()
	client.Guest(n.HTTP()).Decode(t, http.StatusOK, "GET", "/api/warren/trash", nil, &listing)
	return listing
}

func wantTrashEntries(t *testing.T, n *harness.Node, want int) {
	t.Helper()
	if got := readTrash(t, n).Total; got != want {
		t.Errorf("the trash has %d entries, want %d", got, want)
	}
}

func queuePath(vhost, name string) string {
	return "queues/" + url.PathEscape(vhost) + "/" + url.PathEscape(name)
}

// fillQueue declares a durable queue with messages whose IDs are m0, m1 and so on, and returns its path.
func fillQueue(t *testing.T, n *harness.Node, vhost, name string, messages int) string {
	t.Helper()
	apiRequest(t, n, "PUT", queuePath(vhost, name), object{"durable": true})
	for i := range messages {
		apiRequest(t, n, "POST", "exchanges/"+url.PathEscape(vhost)+"/amq.default/publish", object{
			"routing_key": name, "payload": "m", "payload_encoding": "string", "properties": object{"message_id": fmt.Sprint("m", i)},
		})
	}
	return queuePath(vhost, name)
}

func (b *browser) waitForMessages(queuePath string, count int) {
	b.t.Helper()
	b.visit("#/" + queuePath)
	b.waitUntil("document.querySelectorAll('.messages .row').length === " + strconv.Itoa(count))
}

// confirm presses a destructive button, waits for a text of its confirmation, and confirms.
func (b *browser) confirm(label, text string) {
	b.t.Helper()
	b.click(label)
	b.waitForText(text)
	b.clickSelector(".ask button.danger")
}

// captureState saves screenshots of the present state if SCREENSHOT_DIR is set; see TestScreenshot.
func (b *browser) captureState(name string) {
	b.t.Helper()
	dir := os.Getenv("SCREENSHOT_DIR")
	if dir == "" {
		return
	}

	for _, style := range []struct {
		name, theme   string
		width, height int64
	}{{"narrow", "light", 390, 844}, {"dark", "dark", 1280, 800}, {"light", "light", 1280, 800}} {
		b.runScript("document.documentElement.dataset.theme = " + strconv.Quote(style.theme))
		b.runActions(chromedp.EmulateViewport(style.width, style.height))
		b.writeFile(filepath.Join(dir, name+"-"+style.name+".png"), b.captureScreenshot())
	}

	b.clickSelector(".top button[lang=zh]")
	b.waitUntil(query(".top button[lang=en]"))
	b.writeFile(filepath.Join(dir, name+"-chinese.png"), b.captureScreenshot())
	b.clickSelector(".top button[lang=en]")
	b.waitUntil(query(".top button[lang=zh]"))
}

func TestUndoAfterRemovalsFromQueue(t *testing.T) {
	b, n := openWithTrash(t)
	queue := fillQueue(t, n, "/", xssName, 3)

	b.waitForMessages(queue, 3)
	b.click("Purge queue")
	b.waitForText("This can be undone for up to 1\u202fd.")
	b.captureState("confirm-purge")
	b.click("Purge queue")
	b.waitForText("3 messages were purged from " + xssName)
	b.waitUntil("document.activeElement.id === 'undo' && document.activeElement.parentNode.ariaLive === 'polite'")
	b.runActions(chromedp.KeyEvent("\t\r"))
	b.waitForText("Undone. 3 messages were returned.")
	b.waitForMessages(queue, 3)

	b.clickSelector(".messages .row")
	b.confirm("Delete message", "This can be undone")
	b.waitForText("1 message was deleted from " + xssName)
	b.click("Undo")
	b.waitForText("Undone. 1 message was returned.")
	b.waitForMessages(queue, 3)

	b.confirm("Delete queue", "This can be undone")
	b.waitForView("#/queues")
	b.waitForText("Queue " + xssName + " was deleted with 3 messages.")
	b.captureState("offer")
	b.click("Undo")
	b.waitForText("Undone. 3 messages were returned. Recreated: 1 queue.")
	b.click("Dismiss")
	b.waitUntil("!" + query(".undo"))
	b.waitForMessages(queue, 3)
}

func TestConfirmationsSayWhatIsPermanent(t *testing.T) {
	b, n := openWithTrash(t)
	kept, erased := fillQueue(t, n, "/", "kept", 1), fillQueue(t, n, "/", "erased", 1)
	apiRequest(t, n, "PUT", "queues/%2F/transient", object{"durable": false})

	b.visit("#/queues/%2F/transient")
	b.click("Delete queue")
	b.waitForText("This cannot be undone. The trash does not keep transient")

	b.visit("#/" + kept)
	b.confirm("Purge queue", "This can be undone")
	b.waitForText("1 message was purged from kept")

	b.visit("#/" + erased)
	b.click("Delete queue")
	b.clickSelector("[name=permanent]")
	b.waitForText("This cannot be undone.")
	b.click("Delete queue")
	b.waitForView("#/queues")
	b.waitUntil("!" + query(".undo")) // the earlier offer would read as one for this deletion
	wantTrashEntries(t, n, 1)

	b.visit("#/trash")
	b.confirm("Turn off", "later purges and deletions will be permanent")
	b.waitForText("The trash is off")
	b.captureState("trash-off")
	b.visit("#/" + kept)
	b.click("Delete queue")
	b.waitForText("This cannot be undone. The trash is off.")

	b.visit("#/trash")
	b.click("Turn on")
	b.fillField("retention", "2h")
	b.waitForText("Entries older than 2\u202fh")
	b.captureState("retention")
	b.click("Save retention")
	b.waitForText("stays here for 2\u202fh.")
}

func TestUndoOfSeveralQueuesAndAnExchange(t *testing.T) {
	b, n := openWithTrash(t)
	fillQueue(t, n, "/", "a", 1)
	fillQueue(t, n, "/", "b", 2)
	apiRequest(t, n, "PUT", "queues/%2F/transient", object{"durable": false})
	apiRequest(t, n, "PUT", "exchanges/%2F/events", object{"type": "fanout", "durable": true})
	apiRequest(t, n, "POST", "bindings/%2F/e/events/q/a", object{})

	b.visit("#/queues")
	b.clickSelector("thead input")
	b.click("Delete 3 queues")
	b.waitForText("d. The trash does not keep transient")
	b.captureState("confirm-several")
	b.click("Delete 3 queues")
	b.waitForText("The trash has 2 new entries with 3 messages.")
	b.click("Undo")
	b.waitForText("Undone. 3 messages were returned. Recreated: 2 queues, 1 binding.")

	b.visit("#/exchanges/%2F/events")
	b.click("Delete exchange")
	b.waitForText("This can be undone")
	b.captureState("confirm-exchange")
	b.click("Delete exchange")
	b.waitForText("Exchange events was deleted.")
	b.click("Undo")
	b.waitForText("Undone. Recreated: 1 exchange, 1 binding.")
}

func TestUndoOfPolicyShowsItsRefusal(t *testing.T) {
	b, n := openWithTrash(t)
	fillQueue(t, n, "/", "orders", 5)
	rescue := fillQueue(t, n, "/", "rescue", 0)
	apiRequest(t, n, "PUT", "policies/%2F/short", object{"pattern": "^o", "definition": object{"max-length": 100}})

	b.visit("#/policies")
	b.click("Edit")
	b.withElement("document.querySelectorAll('.argument input')[1]", "x.value = '2'; x.dispatchEvent(new Event('input'))")
	b.waitForText("The trash keeps for up to")
	b.captureState("policy")
	b.click("Save policy")
	b.waitForText("The change of policy short dropped 3 messages.")

	b.click("Undo")
	b.waitForText("the limit max-length 2 of queue 'orders' would drop 3 of 5 messages. Change that first.")
	b.waitForText("Undo anyway")
	b.captureState("refusal")
	b.fillField("undo_to", "missing")
	b.click("Undo into this queue")
	b.waitForText("queue 'missing'")
	b.fillField("undo_to", "rescue")
	b.click("Undo into this queue")
	b.waitForText("Undone. 3 messages were returned to rescue.")
	b.waitForMessages(rescue, 3)
}

func TestUndoOfImportWithForce(t *testing.T) {
	b, n := openWithTrash(t)
	fillQueue(t, n, "/", "orders", 5)

	b.visit("#/definitions")
	b.withElement(query("[name=file]"), `
		const policies = [{ vhost: '/', name: 'small', pattern: '.*', definition: { 'max-length': 2 } }];
		const choice = new DataTransfer();
		choice.items.add(new File([JSON.stringify({ policies })], 'staging.json'));
		x.files = choice.files;
		x.dispatchEvent(new Event('change'));`)
	b.waitForText("The trash keeps for up to")
	b.captureState("import")
	b.click("Upload definitions")
	b.waitForText("The change of policy small dropped 3 messages.")

	b.click("Undo")
	b.click("Undo anyway")
	b.waitForText("3 messages were returned. A limit or a TTL may have dropped some of them again.")
}

func TestUndoOfVHostJoinsNewOne(t *testing.T) {
	b, n := openWithTrash(t)
	vhost := "vhosts/" + url.PathEscape(xssName)
	apiRequest(t, n, "PUT", vhost, object{})
	queue := fillQueue(t, n, xssName, "orders", 2)

	b.visit("#/" + vhost)
	b.click("Delete virtual host")
	b.waitForText("This can be undone")
	b.withElement(query(".ask input[autocomplete]"), "x.value = "+strconv.Quote(xssName)+"; x.dispatchEvent(new Event('input'))")
	b.captureState("confirm-vhost")
	b.click("Delete virtual host")
	b.waitForText("Virtual host " + xssName + " was deleted with 2 messages.")

	apiRequest(t, n, "PUT", vhost, object{})
	b.click("Undo")
	b.waitForText("was created again")
	b.waitUntil("!" + query("[name=undo_to]"))
	b.click("Join the new virtual host")
	b.waitForText("of the deleted virtual host are not restored.")
	b.captureState("notes")
	b.waitForMessages(queue, 2)
}

func TestTrashView(t *testing.T) {
	b, n := openWithTrash(t)
	apiRequest(t, n, "DELETE", fillQueue(t, n, "/", xssName, 2), nil)
	for i := range 101 {
		apiRequest(t, n, "DELETE", fillQueue(t, n, "/", fmt.Sprint("small-", i), 0), nil)
	}
	apiRequest(t, n, "DELETE", fillQueue(t, n, "/", "orders", 3)+"/contents", nil)
	rowsAre := func(count int) {
		b.waitUntil("document.querySelectorAll('tbody tr').length === " + strconv.Itoa(count))
	}

	b.visit("#/trash")
	rowsAre(100)
	b.waitUntil(`/^orders\s+Queue purged\s+\/\s.*\sguest\s+3\s/s.test(document.querySelector('tbody tr').innerText)`)
	b.checkAccessibility("#/trash")
	b.captureState("trash")
	b.click("Next")
	rowsAre(3)
	b.runActions(chromedp.EmulateViewport(360, 740))
	b.waitUntil("innerWidth === 360 && document.documentElement.scrollWidth <= innerWidth")
	b.runActions(chromedp.EmulateViewport(1280, 800))

	b.visit("#/trash?sort=messages&reverse=1")
	b.waitUntil("document.querySelectorAll('tbody th')[1].innerText === " + strconv.Quote(xssName))
	b.visit("#/trash?name=" + url.QueryEscape("alert(1)"))
	rowsAre(1)
	b.click("Undo")
	b.waitForText("Undone. 2 messages were returned. Recreated: 1 queue.")
	rowsAre(0)

	b.visit("#/trash?name=orders")
	b.click("Erase")
	b.waitForText("This entry and its 3 messages will be erased permanently.")
	b.captureState("erase")
	b.click("Erase")
	rowsAre(0)
	wantTrashEntries(t, n, 101)

	b.visit("#/trash")
	b.confirm("Empty trash", "101 entries of all virtual hosts will be erased permanently.")
	b.waitForText("The trash is empty.")
}

// A full queue that refuses messages makes the undo wait.
func TestRunningUndoShowsProgress(t *testing.T) {
	b, n := openWithTrash(t)
	queue := fillQueue(t, n, "/", "orders", 5)
	apiRequest(t, n, "DELETE", queue+"/contents", nil)
	apiRequest(t, n, "PUT", "policies/%2F/full", object{"pattern": "^o", "definition": object{"max-length": 2, "overflow": "reject-publish"}})

	b.visit("#/trash")
	b.click("Undo")
	b.click("Undo anyway")
	b.waitForText("The undo continues by itself.")
	b.waitForText("Undoing: ")
	b.captureState("progress")

	apiRequest(t, n, "DELETE", "policies/%2F/full", nil)
	b.waitForText("Undone. 5 messages were returned.")
	b.waitForMessages(queue, 5)
}

func TestTrashWarnsOfUnavailableGroups(t *testing.T) {
	b, _ := openWithTrash(t)

	// A cluster in which only some groups lack a majority needs five nodes, so the test changes the response.
	b.runScript(`{
		const send = fetch;
		window.fetch = async (path, options) => {
			const response = await send(path, options);
			return path.startsWith('api/warren/trash') ? Response.json({ ...(await response.json()), unavailable_groups: [2, 5] }) : response;
		};
	}`)
	b.visit("#/trash")
	b.waitForText("These groups did not respond: 2, 5.")
	b.captureState("unavailable")
}

func TestUndoOfDeletedStream(t *testing.T) {
	b, n := openWithTrash(t)
	apiRequest(t, n, "PUT", "queues/%2F/log", object{"durable": true, "arguments": object{"x-queue-type": "stream"}})
	apiRequest(t, n, "POST", "exchanges/%2F/amq.default/publish", object{"routing_key": "log", "payload": "m", "payload_encoding": "string", "properties": object{}})

	b.visit("#/queues/%2F/log")
	b.confirm("Delete stream", "This can be undone")
	b.click("Undo")
	b.waitForText("Undone. 1 message was returned. Recreated: 1 queue.")
}

func TestTrashOffersOnlyWhatUserMayDo(t *testing.T) {
	b, n := openWithTrash(t)
	apiRequest(t, n, "DELETE", fillQueue(t, n, "/", "orders", 1), nil)
	apiRequest(t, n, "DELETE", fillQueue(t, n, "/", "offers", 1)+"/contents", nil)
	apiRequest(t, n, "PUT", "users/mona", object{"password": "mona", "tags": "monitoring"})
	apiRequest(t, n, "PUT", "permissions/%2F/mona", object{"configure": "^$", "write": "^$", "read": ".*"})

	b.clickSelector(".user .sheet > button")
	b.waitUntil(query(".login"))
	b.login(n, "mona", "mona")
	b.waitForText("Findings")
	b.visit("#/trash")
	b.waitForText("Queue deleted")
	b.waitForText("Queue purged")

	// Read permission allows a purge, and so its erasure. Nothing else applies.
	b.waitUntil("[...document.querySelectorAll('.view .buttons button')].map((x) => x.innerText).join() === 'Empty trash,Erase'")
}

func TestReplayFromQueueAndSearch(t *testing.T) {
	b, n := openWithTrash(t)
	apiRequest(t, n, "PUT", "policies/%2F/keep", object{"pattern": "^<", "definition": object{"keep-acknowledged": "2h"}})
	queue, other := fillQueue(t, n, "/", xssName, 3), fillQueue(t, n, "/", "other", 0)
	apiRequest(t, n, "POST", queue+"/get", object{"count": 3, "ackmode": "ack_requeue_false", "encoding": "auto"})

	b.visit("#/" + other)
	b.waitUntil("!" + query(".tabs") + ".innerText.includes('Replay')")

	b.visit("#/" + queue)
	b.click("Replay")
	b.fillField("to", "other")
	b.click("Count messages")
	b.waitForText("The consumers of other will receive the copies.")
	b.captureState("replay")
	b.click("Replay 3 messages")
	b.waitForText("Replayed 3 messages to other.")

	b.selectOption("period", "between")
	b.fillField("since", "2020-01-01T00:00:00")
	b.fillField("until", "2020-01-02T00:00:00")
	b.click("Count messages")
	b.waitForText("The queue keeps no message that was acknowledged in that period.")
	b.captureState("replay-between")
	b.waitForMessages(other, 3)

	b.visit("#/find-message?id=m1")
	b.waitForText("keeps it for a replay")
	b.captureState("find-message")
	b.click("Replay")
	b.click("Count messages")
	b.waitForText("The consumers of " + xssName + " will receive the copies.")
}
