//go:build browser

package page

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/url"
	"os/exec"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"
	amqp "github.com/rabbitmq/amqp091-go"

	"warren/management/diagnosis"
	"warren/test/harness"
	"warren/test/harness/client"
)

// outageChecker compares a node's overview page with the output of `warren ctl doctor`.
type outageChecker struct {
	*browser
	node    *harness.Node
	samples map[string]float64 // the ready-message counts that the chart has shown, by timestamp
}

// waitForDiagnosis waits until `warren ctl doctor` prints a headline that contains the given text and exits
// with wantExitCode. It then waits until the page shows the same headline and findings.
func (o *outageChecker) waitForDiagnosis(headline, color string, wantExitCode int) (r diagnosis.Report) {
	o.t.Helper()
	var out string
	harness.Await(o.t, "doctor to report "+headline, func() bool {
		var err error
		out, err = o.node.Ctl("doctor", "--formatter", "json")
		status := 0
		if e, failed := errors.AsType[*exec.ExitError](err); failed {
			status = e.ExitCode()
		}
		r = diagnosis.Report{}
		text := out[max(0, strings.Index(out, "{")):] // the JSON is surrounded by warnings
		return json.NewDecoder(strings.NewReader(text)).Decode(&r) == nil && strings.Contains(r.Headline.Text, headline) && status == wantExitCode
	}, func() string { return out })
	o.runScript("document.dispatchEvent(new Event('visibilitychange'))") // makes the page refresh immediately
	o.waitForElementText("h1.sentence."+color, r.Headline.Text)
	o.waitUntil("document.querySelector('header .dot." + color + "')")
	for _, f := range r.Findings {
		switch f.Kind {
		case diagnosis.MajorityLost, diagnosis.NodeDown:
			o.waitForElementText("main", f.Text, f.Advice, f.Command)
		case diagnosis.MissingDestination:
			o.waitForElementText("main", f.Object, f.Advice)
		}
	}
	return r
}

var durationPattern = regexp.MustCompile(`for \d+ (s|min)`)

// waitForElementText waits until an element contains all texts, ignoring durations and thousands separators.
func (o *outageChecker) waitForElementText(selector string, texts ...string) {
	o.t.Helper()
	shown := "document.querySelector(" + strconv.Quote(selector) + `)?.textContent.replace(/for \d+\s(s|min)( \d+\ss)?/g, 'for').replace(/\u202f/g, '')`
	for _, text := range texts {
		o.waitUntil(shown + ".includes(" + strconv.Quote(durationPattern.ReplaceAllString(text, "for")) + ")")
	}
}

// waitForReadyTotal waits until the page shows text as the total number of ready messages.
func (o *outageChecker) waitForReadyTotal(text string) {
	o.t.Helper()
	o.waitUntil("document.querySelector('.totals dd')?.textContent === " + strconv.Quote(text))
}

// readyPoints is a JavaScript expression for the samples in the chart of ready messages. It excludes the live
// value that the chart shows until a new cluster has its first sample.
const readyPoints = "document.querySelectorAll('warren-chart')[1].shown.lines[0].points.filter((p) => p.at % 5000 === 0)"

// checkChartHistory fails the test if a past sample has changed, or if any sample differs from wantReady
// after the chart first reached that value. The time in which a lost node counted is a gap, so it waits for a later sample.
func (o *outageChecker) checkChartHistory(wantReady float64) {
	o.t.Helper()
	o.waitUntil(readyPoints + ".some((p) => Number.isFinite(p.value))")
	points, err := chromedp.Run(o.tab, chromedp.Evaluate[[]struct{ At, Value float64 }](readyPoints+".filter((p) => Number.isFinite(p.value))"))
	if err != nil || len(points) == 0 {
		o.t.Fatalf("chart samples = %v, error = %v; want at least one sample", points, err)
	}
	reached := false
	for _, p := range points {
		at := fmt.Sprintf("%.0f", p.At)
		if previous, seen := o.samples[at]; seen && previous != p.Value || reached && p.Value != wantReady {
			o.t.Errorf("unexpected chart sample %v at %s; earlier samples: %v", p.Value, at, o.samples)
		}
		o.samples[at], reached = p.Value, reached || p.Value == wantReady
	}
}

// checkLastKnownData reloads the page without a majority, and opens views that it has not shown before.
func (o *outageChecker) checkLastKnownData() {
	o.t.Helper()
	o.runScript("window.outdated = true; location.hash = '#/queues'; location.reload()")
	o.waitUntil("!window.outdated && document.querySelectorAll('.stale .queue-list tbody tr').length === 7")
	o.waitForElementText("main > .notice", "last known data")
	o.waitForElementText(".queue-list tbody tr", "100")
	o.runScript("location.hash = '#/nodes'")
	o.waitForElementText(".stale .view", "up to 3 replicas", "node3unreachable for")
	o.runScript("location.hash = '#/'")
	o.waitUntil("document.querySelector('h1.sentence.red')")
}

// startAdvisedCommand starts a command that doctor recommends, and returns a function that waits for it to succeed.
func (o *outageChecker) startAdvisedCommand(command string) (wait func()) {
	o.t.Helper()
	args, ok := strings.CutPrefix(command, "warren ctl ")
	if !ok {
		o.t.Fatalf("the advice has no command: %q", command)
	}
	done := make(chan error, 1)
	go func() {
		out, err := exec.CommandContext(o.t.Context(), o.node.Exe(), append([]string{"ctl", "--data-dir", o.node.Dir()}, strings.Fields(args)...)...).CombinedOutput()
		if err != nil {
			err = fmt.Errorf("%s: %w\n%s", command, err, out)
		}
		done <- err
	}()
	return func() {
		o.t.Helper()
		if err := <-done; err != nil {
			o.t.Fatal(err)
		}
	}
}

// publishMessages publishes persistent messages to a queue, and waits for their confirms.
func publishMessages(t *testing.T, n *harness.Node, queue string, count int) {
	t.Helper()
	conn := client.Connect(t, n.URL())
	defer conn.Close()
	ch := client.Open(t, conn)
	if err := ch.Confirm(false); err != nil {
		t.Fatal(err)
	}
	confirms := ch.NotifyPublish(make(chan amqp.Confirmation, count))
	for range count {
		if err := ch.PublishWithContext(t.Context(), "", queue, false, false, amqp.Publishing{DeliveryMode: amqp.Persistent}); err != nil {
			t.Fatal(err)
		}
	}
	for range count {
		if !(<-confirms).Ack {
			t.Fatal("a message was not confirmed")
		}
	}
}

func TestOverviewMatchesDoctorDuringOutage(t *testing.T) {
	exe := requireChromium(t)
	c := harness.Start(t, 3)
	n, queues := c.Node(1), []string{xssName, "b", "c", "d", "e", "f", "g"} // enough for every node to lead one
	for _, queue := range queues {
		apiRequest(t, n, "PUT", "queues/%2F/"+url.PathEscape(queue), object{"durable": true})
		publishMessages(t, n, queue, 100)
	}
	o := &outageChecker{openBrowser(t, exe), n, map[string]float64{}}
	o.login(n, "guest", "guest")
	o.waitForDiagnosis("All is well: 3 nodes, 7 queues.", "green", 0)
	o.waitForReadyTotal("700")
	o.waitUntil(readyPoints + ".some((p) => p.value === 700)")
	o.checkChartHistory(700)

	c.Node(3).Kill()
	r := o.waitForDiagnosis("node3 has been unreachable", "amber", 1)
	waitForAllNodes := o.startAdvisedCommand(r.Findings[0].Command)
	o.waitForReadyTotal("700")
	o.checkChartHistory(700)

	c.Node(2).Kill()
	r = o.waitForDiagnosis("All durable queues are unavailable. Their messages are safe on disk.", "red", 2)
	if len(r.Findings) != 3 || r.Findings[1].Values["silent_ms"].(float64) >= r.Findings[2].Values["silent_ms"].(float64) {
		t.Errorf("findings = %+v, want 3, with node2 unreachable for less time than node3", r.Findings)
	}
	o.waitForReadyTotal("–")
	o.waitUntil("!document.querySelector('main').textContent.includes('forget_cluster_node')")
	o.checkLastKnownData()
	waitForMajority := o.startAdvisedCommand(r.Findings[0].Command)

	c.Node(2).Start()
	waitForMajority()
	c.Node(3).Start()
	waitForAllNodes()
	o.waitForDiagnosis("All is well: 3 nodes, 7 queues.", "green", 0)
	o.waitForText("No findings.")
	o.waitForReadyTotal("700")
	o.checkChartHistory(700)

	apiRequest(t, n, "PUT", "policies/%2F/p", object{"pattern": "^<", "definition": object{"dead-letter-exchange": "missing"}})
	o.waitForDiagnosis("The cluster is healthy. 1 thing needs attention.", "amber", 1)
	apiRequest(t, n, "PUT", "vhosts/other", object{})
	o.visit("#/?vhost=other")
	o.waitForText("All is well: 3 nodes, 0 queues.")
	o.waitForReadyTotal("0")
	o.visit("#/nodes")
	o.visit("#/")
	o.waitForElementText(".looks a", xssName)
	o.checkAccessibility("#/")
	publishMessages(t, n, "no such queue", 1)
	o.waitForDiagnosis("2 things need attention.", "amber", 1)
	o.click("Exchange amq.default could not route 1 recent message, among them one with the routing key no such queue.")
	o.waitUntil("location.hash === '#/exchanges/%2F/amq.default'")
	o.visit("#/")

	c.Node(3).Kill()
	r = o.waitForDiagnosis("node3 has been unreachable", "amber", 1)
	harness.Await(t, "the advised removal to succeed", func() bool { // the removal is refused during elections
		_, err := n.Ctl(strings.Fields(r.Findings[0].Values["forget"].(string))[2:]...)
		return err == nil
	}, o.pageText)

	n.Kill()
	o.runScript("document.dispatchEvent(new Event('visibilitychange'))")
	o.waitForElementText("h1.sentence:not(.green, .amber)", "The state of the cluster is unknown.")
}
