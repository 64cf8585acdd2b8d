package upgrade

import (
	"fmt"
	"regexp"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"warren/test/harness"
)

// tooOldPattern matches the error of a node that is too old for its cluster.
const tooOldPattern = `(start a newer one here|run a newer version of Warren)`

// TestOlderBuildExitsOnceTheLevelHasRisen starts the build of the previous feature level.
func TestOlderBuildExitsOnceTheLevelHasRisen(t *testing.T) {
	oldBinary, oldLevel := baseRelease(t)
	if oldLevel == workingTreeLevel(t) {
		oldLevel--
		oldBinary = binaryOf(t, revisionOfLevel(t, oldLevel))
	}
	newBinary := harness.Binary(t)
	newLevel := workingTreeLevel(t)
	c := harness.New(t, 2)
	n, joiner := c.Node(1), c.Node(2)
	n.Flags("--join", "", "--bootstrap-expect", "1")
	n.Start()
	c.WaitReady()
	awaitLevel(t, c, newLevel)
	ch := connect(t, n.URL())
	if _, err := ch.QueueDeclare("q", true, false, false, false, nil); err != nil {
		t.Fatal(err)
	}
	confirm, err := ch.PublishWithDeferredConfirm("", "q", true, false, amqp091.Publishing{Body: []byte("kept")})
	if err != nil || !confirm.Wait() {
		t.Fatalf("publish: %v", err)
	}

	// A new node with the older build tries to join.
	joiner.SetExe(oldBinary)
	joiner.Start()
	joiner.AllowExit()
	tooOldMessage := regexp.MustCompile(fmt.Sprintf(`the cluster uses feature level %d, .* only (level )?%d: %s`, newLevel, oldLevel, tooOldPattern))
	harness.Await(t, "the older node logs that it is too old", func() bool { return tooOldMessage.MatchString(joiner.Log()) }, joiner.Log)
	if code := joiner.AwaitExit(); code == 0 {
		t.Error("older node exited with code 0, want an error")
	}
	st, err := c.Status(1)
	if err != nil || len(st.Members) != 1 {
		t.Errorf("members = %+v, %v; want one member", st.Members, err)
	}

	// Downgrade the existing node.
	n.Stop()
	n.SetExe(oldBinary)
	n.Start()
	n.AllowExit()
	if code := n.AwaitExit(); code == 0 || !regexp.MustCompile(tooOldPattern).MatchString(n.Log()) {
		t.Errorf("older build exited with code %d, want a failure that says the build is too old", code)
	}
	n.SetExe(newBinary)
	n.Start()
	c.WaitReady()
	if d, ok, err := connect(t, n.URL()).Get("q", true); err != nil || !ok || string(d.Body) != "kept" {
		t.Errorf("Get after downgrade and upgrade = %q, %v, %v; want the stored message", d.Body, ok, err)
	}
}
