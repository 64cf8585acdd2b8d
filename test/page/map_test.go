//go:build browser

package page

import (
	"fmt"
	"net/url"
	"strconv"
	"testing"

	"github.com/chromedp/chromedp"

	"warren/test/harness"
)

// mapBox returns a JavaScript expression for an object's box on the map.
func mapBox(id string) string {
	return "[...document.querySelectorAll('.map-box')].find((x) => x.dataset.id === " + strconv.Quote(id) + ")"
}

// tenantQueueDefinitions returns a definitions document with count queues bound to amq.direct.
func tenantQueueDefinitions(count int) map[string]any {
	var queues, bindings []map[string]any
	for i := range count {
		name := fmt.Sprintf("tenant-%d.jobs", i)
		queues = append(queues, map[string]any{"vhost": "/", "name": name, "durable": true})
		bindings = append(bindings, map[string]any{
			"vhost": "/", "source": "amq.direct", "destination": name, "destination_type": "queue", "routing_key": strconv.Itoa(i),
		})
	}
	return map[string]any{"queues": queues, "bindings": bindings}
}

// layoutCheckScript runs the map's grouping and layout code on test graphs, most of them random and cyclic.
// It stores a description of the first failed check, or "none", in document.body.dataset.fault.
const layoutCheckScript = `(async () => {
	const { layout, boxHeight } = await import(new URL('map/layout.js', document.querySelector('script[type=module]').src));
	const { group } = await import(new URL('map/group.js', document.querySelector('script[type=module]').src));
	const unrelated = [...'ghijklmnopqrstuvwxyzGHIJKLMNOP'].map((name) => ({ id: 'exchange:' + name, type: 'topic' }));
	if (group({ nodes: unrelated, edges: [] }, new Set()).boxes.length !== 30) return 'unrelated exchanges share a box';
	let seed = 1;
	const random = (n) => (seed = (seed * 48271) % 2147483647) % n;
	const pairs = [['publisher', 'exchange'], ['exchange', 'exchange'], ['exchange', 'queue'], ['queue', 'exchange'], ['queue', 'queue'], ['queue', 'consumer']];
	for (let round = 0; round < 100; round++) {
		const all = Array.from({ length: 1 + random(40) }, () => pairs[random(6)].map((kind) => kind + ':' + random(8)));
		const edges = [...new Set(all.map(String))].map((x) => x.split(',')).map(([from, to]) => ({ from, to, kind: 'binding' }));
		const shapes = [...new Set(all.flat())].map((id) => ({ id, kind: id.split(':')[0], width: 120 }));
		const placed = layout(shapes, edges, 1000);
		const paths = (x) => JSON.stringify([...x.paths].sort());
		if (placed.paths.size !== edges.length || /NaN|undefined/.test(paths(placed))) return round + ': an edge has no path';
		if (paths(layout(shapes.toReversed(), edges.toReversed(), 1000)) !== paths(placed)) return round + ': the order of the input matters';
		if (paths(layout(shapes, edges, 1000, placed)) !== paths(placed)) return round + ': a second poll moves a box';
		for (const a of shapes.map((s) => placed.slots.get(s.id))) {
			if (a.y < boxHeight / 2 || a.y + boxHeight / 2 > placed.height) return round + ': ' + a.id + ' is outside';
			for (const b of placed.slots.values()) {
				if (a !== b && a.column === b.column && Math.abs(a.y - b.y) <= (a.height + b.height) / 2) return round + ': ' + b.id + ' overlaps ' + a.id;
			}
		}
	}
	return 'none';
})().then((fault) => (document.body.dataset.fault = fault), (e) => (document.body.dataset.fault = e)), 0`

func TestMapGroupsQueuesAndHighlightsRoute(t *testing.T) {
	exe := requireChromium(t)
	c := harness.Start(t, 3)
	createXSSObjects(t, c.Node(2)) // the client connects to a different node than the browser
	apiRequest(t, c.Node(1), "POST", "definitions", tenantQueueDefinitions(1000))
	b := openBrowser(t, exe)
	b.login(c.Node(1), "guest", "guest")
	b.waitUntil("document.querySelector('.view')")

	b.visit("#/map/%2F")
	for _, kind := range []string{"publisher", "exchange", "queue", "consumer"} {
		b.waitUntil(mapBox(kind+":"+xssName) + "?.ariaLabel.startsWith(" + strconv.Quote(xssName) + ")")
	}
	b.waitUntil("document.querySelectorAll('.map-box').length === 6 && document.querySelector('.map .map-dead_letter')")
	b.checkAccessibility("#/map/%2F")

	b.withElement(mapBox("queue:"+xssName), "x.dispatchEvent(new Event('focus'))")
	b.waitUntil("document.querySelectorAll('.map-box.map-lit').length === 4")
	b.withElement(mapBox("queue:"+xssName), "x.dispatchEvent(new Event('blur'))")

	b.fillField("from", "amq.direct")
	b.fillField("key", "777")
	b.click("Test routing")
	b.waitUntil(mapBox("queue:tenant-777.jobs") + "?.matches('.map-lit') && location.hash.includes('key=777')")
	b.waitUntil("document.querySelectorAll('.map .map-lit').length === 3")

	b.withElement(query("[data-id^='queues:']"), "location.hash = x.getAttribute('href')")
	b.waitUntil(mapBox("queue:tenant-24.jobs") + " && !" + mapBox("queue:tenant-25.jobs"))

	b.visit("#/map/%2F?queue=" + url.QueryEscape(xssName))
	b.waitUntil("document.querySelectorAll('.map-box').length === 4")
	b.runActions(chromedp.EmulateViewport(360, 740))
	b.waitUntil("innerWidth === 360 && document.documentElement.scrollWidth <= innerWidth")

	b.runScript(layoutCheckScript)
	b.waitUntil("document.body.dataset.fault")
	if failure, err := chromedp.Run(b.tab, chromedp.Evaluate[string]("document.body.dataset.fault")); err != nil || failure != "none" {
		t.Errorf("layout check failed: %s (error: %v)", failure, err)
	}
}
