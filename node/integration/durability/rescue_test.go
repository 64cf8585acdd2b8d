package durability

import (
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"warren/management/api"
	"warren/node/nodetest"
)

func startStampingPrimary(t *testing.T) *nodetest.Node {
	n := startPrimary(t, nodetest.SingleNodeConfig(t, "east"))
	return n
}

func backUp(r *nodetest.Node) string {
	r.T.Helper()
	file, _ := backUpStreams(r)
	return file
}

// wantRestore restores a file, with a switch unless that is empty, and checks the output.
func wantRestore(r *nodetest.Node, file, option string, want ...string) {
	r.T.Helper()
	out, err := r.RunCtl("restore", map[string]string{option: "true"}, file)
	for _, text := range want {
		if err != nil || !strings.Contains("\n"+out, "\n"+text) {
			r.T.Fatalf("got output %q and error %v, want %q", out, err, text)
		}
	}
}

func wantDrained(r *nodetest.Node, queue string, want ...string) {
	r.T.Helper()
	var got []string
	for ch := r.Channel(); ; {
		d, ok, err := ch.Get(queue, true)
		if err != nil {
			r.T.Fatal(err)
		}
		if !ok {
			break
		}
		got = append(got, string(d.Body))
	}
	if !slices.Equal(got, want) {
		r.T.Fatalf("%s has %q, want %q", queue, got, want)
	}
	<-time.After(time.Second) // the removals are committed
}

// copyDisk restarts a node, and returns a function that starts it from its present data.
func copyDisk(t *testing.T, r *nodetest.Node) (_ *nodetest.Node, startCopy func() *nodetest.Node) {
	r.Stop()
	cfg := *r.Config
	cfg.DataDir = t.TempDir()
	if err := os.CopyFS(cfg.DataDir, os.DirFS(r.Config.DataDir)); err != nil {
		t.Fatal(err)
	}
	return nodetest.Start(t, *r.Config).AwaitReady(), func() *nodetest.Node { return nodetest.Start(t, cfg).AwaitReady() }
}

// promoteWithout promotes a standby that has missed the effects of strand. The former primary never learns of that.
func promoteWithout(t *testing.T, east *nodetest.Node, strand func()) (west *nodetest.Node) {
	west = follow(nodetest.Start(t, otherSiteConfig(east)), feedURL(east))
	mustCtl(east, "delete_user", "copier")
	<-time.After(5 * time.Second)
	strand()
	<-time.After(time.Second)
	if out, err := west.RunCtl("standby promote", map[string]string{"force": "true"}); err != nil {
		t.Fatal(out, err)
	}
	<-time.After(time.Second)
	return west.AwaitReady()
}

// addWaitingDeadLetter rejects a message of the queue "rejects", whose dead letters have no route.
func addWaitingDeadLetter(t *testing.T, ch *amqp091.Channel) {
	args := amqp091.Table{"x-queue-type": "quorum", "x-dead-letter-exchange": "nowhere", "x-dead-letter-strategy": "at-least-once", "x-overflow": "reject-publish"}
	if _, err := ch.QueueDeclare("rejects", true, false, false, false, args); err != nil {
		t.Fatal(err)
	}
	nodetest.Publish(t, ch, "rejects", "consumed")
	nodetest.Publish(t, ch, "rejects", "waits")
	for _, settle := range []func(amqp091.Delivery, bool) error{amqp091.Delivery.Ack, amqp091.Delivery.Reject} {
		d, _, err := ch.Get("rejects", false)
		if err == nil {
			err = settle(d, false)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	<-time.After(time.Second)
}

func TestRestoreSkipsWhatIsStillThere(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		n := startStampingPrimary(t)
		ch := n.Channel()
		createMixedObjects(t, ch)
		addWaitingDeadLetter(t, ch)
		n.DeclareStream("s", amqp091.Table{})
		nodetest.Publish(t, ch, "s", "event")
		file := backUp(n)
		wantDrained(n, "q", "first")
		nodetest.Publish(t, ch, "s", "later")
		wantRestore(n, file, "dry-run", "1 messages would be")
		wantRestore(n, file, "", "1 messages restored", "5 messages skipped, because they are still", "1 messages skipped, because their streams")
		wantDrained(n, "q", "first")
	})
}

func TestRestoreKeepsAnEqualMessageAtAReusedPosition(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		n, startCopy := copyDisk(t, startStampingPrimary(t))
		nodetest.Publish(t, n.Channel(), "q", "tick")
		file := backUp(n)
		n.Stop()
		n = startCopy()
		nodetest.Publish(t, n.Channel(), "q", "tick")
		wantRestore(n, file, "", "1 messages restored")
		wantDrained(n, "q", "first", "tick", "tick")
	})
}

func TestRescueAddsStrandedMessagesOnce(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		east := startStampingPrimary(t)
		ch := east.Channel()
		east.DeclareStream("s", amqp091.Table{})
		publishAll := func() {
			createMixedObjects(t, ch)
			addWaitingDeadLetter(t, ch)
			nodetest.Publish(t, ch, "s", "event")
			nodetest.Publish(t, ch, "q", "tick")
		}
		publishAll()
		west := promoteWithout(t, east, publishAll)
		wantDrained(west, "q", "first", "tick")
		nodetest.Publish(t, west.Channel(), "q", "tick")
		wantRestore(west, backUp(east), "", "7 messages restored", "8 messages skipped, because they had reached")
		wantRestore(west, backUp(east), "", "0 messages restored")
		wantDrained(west, "q", "tick", "tick")
		if _, parts := backUpStreams(west); len(parts["s"]) != 2 {
			t.Errorf("the stream has %d chunks, want 2", len(parts["s"]))
		}
	})
}

func TestRescueCreatesOnlyWhatIsNewerThanTheFork(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		east := startStampingPrimary(t)
		mustCtl(east, "add_user", "former", "password")
		west := promoteWithout(t, east, func() {
			ch := east.Channel()
			nodetest.Publish(t, ch, "q", "stranded")
			nodetest.Declare(t, ch, "new")
			nodetest.Publish(t, ch, "new", "stranded")
			if err := ch.QueueBind("new", "k", "amq.direct", false, nil); err != nil {
				t.Fatal(err)
			}
		})
		mustCtl(west, "delete_user", "former")
		mustCtl(west, "delete_queue", "q")
		file := backUp(east)
		wantRestore(west, file, "", "1 messages restored")
		v := west.Broker.View()
		if bindings := slices.Collect(v.EachBinding("/")); v.User("former") != nil || v.Queue("/", "q") != nil || len(bindings) != 1 {
			t.Errorf("user %v, queue %v, bindings %v", v.User("former"), v.Queue("/", "q"), bindings)
		}
		nodetest.Declare(t, west.Channel(), "q")
		wantRestore(west, file, "", "1 messages restored")
		wantDrained(west, "q", "stranded")
	})
}

func TestBackupFromBeforeAPromotionIsRestoredWhole(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		east := startStampingPrimary(t)
		file := backUp(east)
		west := promoteWithout(t, east, func() {})
		wantRestore(west, file, "", "0 messages restored")
		wantDrained(west, "q", "first")
		wantRestore(west, file, "rescue", "0 messages restored")
		wantRestore(west, file, "", "1 messages restored")
	})
}

func TestRescueFromAPrimaryThatReusedPositions(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		east, startCopy := copyDisk(t, startStampingPrimary(t))
		nodetest.Publish(t, east.Channel(), "q", "tick")
		west := promoteWithout(t, east, func() {})
		wantDrained(west, "q", "first", "tick")
		east.Stop()
		west.Stop()
		east = startCopy()
		nodetest.Publish(t, east.Channel(), "q", "tick")
		west = nodetest.Start(t, *west.Config).AwaitReady()
		wantRestore(west, backUp(east), "", "1 messages restored")
		wantDrained(west, "q", "tick")
	})
}

func TestRescueAfterAHandoverBack(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		east := startStampingPrimary(t)
		west := promoteWithout(t, east, func() { nodetest.Publish(t, east.Channel(), "q", "stranded") })
		wantDrained(west, "q", "first")
		file := backUp(east)
		if out, err := east.RunCtl("standby follow", map[string]string{"discard": "true"}, feedURL(west)); err != nil {
			t.Fatal(out, err)
		}
		awaitCopy(east)
		mustCtl(west, "standby handover")
		wantRestore(east.AwaitReady(), file, "", "1 messages restored")
		wantDrained(east, "q", "stranded")
	})
}

func TestBackupOfStalledStandbyIsMarkedAndDisplacesNothing(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		east, dir := startStampingPrimary(t), t.TempDir()
		west := follow(nodetest.Start(t, otherSiteConfig(east)), feedURL(east))
		east.Stop()
		for range 3 {
			out, err := west.RunCtl("backup", map[string]string{"keep": "1"}, dir)
			if err != nil || !strings.Contains(out, "replication point") {
				t.Fatal(out, err)
			}
			<-time.After(time.Minute)
		}
		if files, _ := filepath.Glob(filepath.Join(dir, "*")); len(files) != 2 {
			t.Errorf("got %v, want one current and one outdated backup", files)
		}
		got := west.API("guest").Do(t, http.MethodPost, api.BackupPath+"?rate=0", nil)
		if !strings.Contains(got.Header.Get("Warren-Warning"), "behind") {
			t.Errorf("headers: %v", got.Header)
		}
	})
}

func TestKeepLeavesAFileThatAnOperatorHasNamed(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		n, dir := startStampingPrimary(t), t.TempDir()
		named := filepath.Join(dir, "warren-before-upgrade.backup")
		nodetest.MustSucceed(t, os.Rename(backUp(n), named))
		for range 2 {
			<-time.After(time.Minute)
			_, err := n.RunCtl("backup", map[string]string{"keep": "2"}, dir)
			nodetest.MustSucceed(t, err)
		}
		if files, _ := filepath.Glob(filepath.Join(dir, "*")); len(files) != 3 {
			t.Errorf("got %v, want %s and two others", files, named)
		}
	})
}

func TestRestoreNamesAStreamThatHasLostItsOldestMessages(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		n := startStampingPrimary(t)
		s := n.DeclareStream("s", amqp091.Table{"x-stream-max-segment-size-bytes": 1000})
		nodetest.MustSucceed(t, appendChunks(t.Context(), s, 2000, 2000, 2000))
		file := backUp(n)
		n.API("guest").Must(t, http.MethodPut, "/api/policies/%2F/short", map[string]any{"pattern": "^s$", "definition": map[string]int{"max-length-bytes": 3000}})
		<-time.After(time.Minute)
		wantRestore(n, file, "", "Retention has removed the oldest")
	})
}

func TestBackupDuringAFailoverTestDisplacesNothing(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		east, dir := startStampingPrimary(t), t.TempDir()
		west := follow(nodetest.Start(t, otherSiteConfig(east)), feedURL(east))
		_, err := west.RunCtl("backup", map[string]string{"keep": "1"}, dir)
		nodetest.MustSucceed(t, err)
		<-time.After(time.Minute)
		_, err = west.RunCtl("standby promote", map[string]string{"test": "true"})
		nodetest.MustSucceed(t, err)
		_, err = west.RunCtl("backup", map[string]string{"keep": "1"}, dir)
		nodetest.MustSucceed(t, err)
		files, _ := filepath.Glob(filepath.Join(dir, "*"))
		if len(files) != 2 {
			t.Errorf("got %v, want the backups from before and during the test", files)
		}
	})
}

func TestRestoreFailsOnAPassiveClusterThatHasEverything(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		east := startStampingPrimary(t)
		west := follow(nodetest.Start(t, otherSiteConfig(east)), feedURL(east))
		out, err := west.RunCtl("restore", nil, backUp(west))
		if err == nil || !strings.Contains(err.Error(), "Run the restore on the primary") {
			t.Errorf("got output %q and error %v", out, err)
		}
	})
}
