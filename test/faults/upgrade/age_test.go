package upgrade

import (
	"fmt"
	"regexp"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"warren/test/harness"
)

// advice matches the error of a node that is too old for its cluster, in the wording of any version.
const advice = `(start a newer one here|run a newer version of Warren)`

// tooOld is a landed revision that knows a lower feature level than this build, for when the last one does not.
const tooOld = "a41cd84"

// testOldNodeRejected has nodes of an older build where the feature level has risen.
func testOldNodeRejected(t *testing.T, older string) {
	newer := harness.Binary(t)
	oldLevel, newLevel := newestLevel(t, harness.From(t)), newestLevel(t, "")
	if oldLevel == newLevel {
		older, oldLevel = harness.Revision(t, tooOld), newestLevel(t, tooOld)
	}
	c := harness.New(t, 2)
	n, joiner := c.Node(1), c.Node(2)
	n.Flags("--join", "", "--bootstrap-expect", "1")
	n.Start()
	c.WaitReady()
	harness.Await(t, "the node uses its own level", func() bool { st, err := c.Status(1); return err == nil && st.Level == newLevel }, nil)
	ch := connect(t, n.URL())
	if _, err := ch.QueueDeclare("q", true, false, false, false, nil); err != nil {
		t.Fatal(err)
	}
	confirm, err := ch.PublishWithDeferredConfirm("", "q", true, false, amqp091.Publishing{Body: []byte("kept")})
	if err != nil || !confirm.Wait() {
		t.Fatalf("publish: %v", err)
	}

	// A fresh node of the older build asks to be let in.
	joiner.Use(older)
	joiner.Start()
	joiner.MayEnd()
	refusal := regexp.MustCompile(fmt.Sprintf(`the cluster uses feature level %d, .* only (level )?%d: %s`, newLevel, oldLevel, advice))
	harness.Await(t, "the older node says that it is too old", func() bool { return refusal.MatchString(joiner.Log()) }, joiner.Log)
	if code := joiner.AwaitEnd(); code == 0 {
		t.Error("it has ended as if it had been stopped")
	}
	st, err := c.Status(1)
	if err != nil || len(st.Members) != 1 {
		t.Errorf("the members are %+v, %v", st.Members, err)
	}

	// The node itself goes back.
	n.Stop()
	n.Use(older)
	n.Start()
	n.MayEnd()
	if code := n.AwaitEnd(); code == 0 || !regexp.MustCompile(advice).MatchString(n.Log()) {
		t.Errorf("the older build ended with code %d", code)
	}
	n.Use(newer)
	n.Start()
	c.WaitReady()
	if d, ok, err := connect(t, n.URL()).Get("q", true); err != nil || !ok || string(d.Body) != "kept" {
		t.Errorf("after the way back and forth: %q, %v, %v", d.Body, ok, err)
	}
}
