package durability

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"warren/fsm/meta"
	"warren/internal/longtest"
	"warren/management/backup"
	"warren/management/definitions"
	"warren/mq"
	"warren/node/admin"
	"warren/node/nodetest"
)

// publishContinuously publishes numbers to a queue until ctx is done, and offers each confirmed number on
// confirmed.
func publishContinuously(ctx context.Context, ch *amqp091.Channel, queue string, confirmed chan<- int) {
	defer close(confirmed)
	for i := 0; ctx.Err() == nil; i++ {
		d, err := ch.PublishWithDeferredConfirm("", queue, true, false, amqp091.Publishing{Body: fmt.Append(nil, i)})
		if err != nil || !d.Wait() {
			return
		}
		select {
		case confirmed <- i:
		default: // no receiver is waiting
		}
	}
}

// mixedMessages returns messages of different kinds, for a priority queue.
func mixedMessages() []amqp091.Publishing {
	return []amqp091.Publishing{
		{Body: []byte("low"), Priority: 1, Headers: amqp091.Table{"region": "eu"}, Expiration: "3600000", MessageId: "7"},
		{Body: []byte("high"), Priority: 4, ContentType: "text/plain", DeliveryMode: amqp091.Persistent},
		{Body: bytes.Repeat([]byte("large"), 200_000), Priority: 1},
	}
}

// createMixedObjects declares queues and a delayed exchange, and publishes to them.
func createMixedObjects(t *testing.T, ch *amqp091.Channel) {
	t.Helper()
	nodetest.Declare(t, ch, "busy")
	if _, err := ch.QueueDeclare("mixed", true, false, false, false, amqp091.Table{"x-max-priority": int32(5)}); err != nil {
		t.Fatal(err)
	}
	if err := ch.ExchangeDeclare("later", "x-delayed-message", true, false, false, false, amqp091.Table{"x-delayed-type": "fanout"}); err != nil {
		t.Fatal(err)
	}
	for _, m := range mixedMessages() {
		if d, err := ch.PublishWithDeferredConfirm("", "mixed", true, false, m); err != nil || !d.Wait() {
			t.Fatal(err)
		}
	}
	if d, err := ch.PublishWithDeferredConfirm("later", "k", false, false, amqp091.Publishing{Headers: amqp091.Table{"x-delay": int32(3600_000)}}); err != nil || !d.Wait() {
		t.Fatal(err)
	}
}

// checkMixedObjects verifies the objects and messages that createMixedObjects created at createdAt.
func checkMixedObjects(r *nodetest.Node, ch *amqp091.Channel, createdAt time.Time) {
	r.T.Helper()
	for _, i := range []int{1, 0, 2} {
		d, ok, err := ch.Get("mixed", true)
		want := mixedMessages()[i]
		if err != nil || !ok || !bytes.Equal(d.Body, want.Body) || d.Priority != want.Priority || d.Headers["region"] != want.Headers["region"] ||
			d.Expiration != want.Expiration || d.MessageId != want.MessageId || d.ContentType != want.ContentType || d.DeliveryMode != want.DeliveryMode || d.Redelivered {
			r.T.Errorf("message %d of the queue mixed = %+v, %v", i, d, err)
		}
	}
	x := r.Broker.View().Exchange("/", "later")
	if x == nil {
		r.T.Fatal("the exchange is missing")
	}
	if all, err := r.Broker.ListScheduled(r.T.Context(), r.Broker.View().InternalQueueOf(x.VHost, x.Name), ""); err != nil || len(all) != 1 || time.UnixMilli(all[0].DueMs).Sub(createdAt.Add(time.Hour)).Abs() > time.Minute {
		r.T.Errorf("delayed messages = %+v, %v; want one that is due an hour after its publish", all, err)
	}
}

func TestBackupOfBusyClusterRestoresElsewhere(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		one := nodetest.Start(t, nodetest.SingleNodeConfig(t, "one")).AwaitReady()
		nodes := []*nodetest.Node{one, nodetest.Start(t, nodetest.JoinConfig(t, "two", one)).AwaitReady(), nodetest.Start(t, nodetest.JoinConfig(t, "three", one)).AwaitReady()}
		ch, setUpAt := one.Channel(), time.Now()
		createMixedObjects(t, ch)
		publishCtx, stop := context.WithCancel(t.Context())
		defer stop()
		confirmed := make(chan int)
		go publishContinuously(publishCtx, nodes[1].Channel(), "busy", confirmed)
		<-confirmed
		if unacked, ok, err := ch.Get("busy", false); err != nil || !ok || string(unacked.Body) != "0" {
			t.Fatalf("got %q, %v", unacked.Body, err)
		}

		file := filepath.Join(t.TempDir(), "all.backup")
		confirmedBefore := 0
		nodetest.Await(t, "all nodes to support backups", func() bool {
			confirmedBefore = <-confirmed
			_, err := nodes[2].RunCtl("backup", nil, file)
			return err == nil
		})
		confirmedAfter := <-confirmed
		stop()

		target := nodetest.Start(t, nodetest.SingleNodeConfig(t, "elsewhere")).AwaitReady()
		nodetest.Await(t, "the restore to succeed", func() bool { _, err := target.RunCtl("restore", nil, file); return err == nil })
		if out, err := target.RunCtl("restore", nil, file); err != nil || !strings.Contains("\n"+out, "\n0 messages restored") {
			t.Errorf("second restore = %q, %v; want 0 messages restored", out, err)
		}
		targetCh := target.Channel()
		checkMixedObjects(target, targetCh, setUpAt)
		for i := 0; ; i++ {
			d, ok, err := targetCh.Get("busy", true)
			if err != nil {
				t.Fatal(err)
			}
			if !ok {
				if i <= confirmedBefore || i > confirmedAfter+1 {
					t.Errorf("%d messages were restored, want from %d to %d", i, confirmedBefore+1, confirmedAfter+1)
				}
				return
			}
			if string(d.Body) != fmt.Sprint(i) || i == 0 && !d.Redelivered {
				t.Fatalf("message %d is %q, redelivered %v", i, d.Body, d.Redelivered)
			}
		}
	})
}

func TestRestoreIgnoresVHostQueueLimit(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		source, target := nodetest.Start(t, nodetest.SingleNodeConfig(t, "full")).AwaitReady(), nodetest.Start(t, nodetest.SingleNodeConfig(t, "empty")).AwaitReady()
		ch := source.Channel()
		for _, q := range []string{"a", "b", "c"} {
			nodetest.Declare(t, ch, q)
			nodetest.Publish(t, ch, q, "in "+q)
		}
		if _, err := source.Metadata.Administer(t.Context(), meta.SettingPut{Name: meta.VHostLimitsSetting("/"), Value: `{"max-queues":0}`}); err != nil {
			t.Fatal(err)
		}
		file := filepath.Join(t.TempDir(), "x")
		if _, err := source.RunCtl("backup", nil, file); err != nil {
			t.Fatal(err)
		}
		for range 2 { // a restore can be repeated
			if _, err := target.RunCtl("restore", nil, file); err != nil {
				t.Fatal(err)
			}
		}
		if limit, limited := target.Broker.View().VHostQueueLimit("/"); !limited || limit != 0 {
			t.Errorf("queue limit of the vhost = %d, limited = %v", limit, limited)
		}
		targetCh := target.Channel()
		for _, q := range []string{"a", "b", "c"} {
			if d, ok, err := targetCh.Get(q, true); err != nil || !ok || string(d.Body) != "in "+q {
				t.Errorf("message in queue %s = %q, %v", q, d.Body, err)
			}
		}
	})
}

func TestRestoreServerNamedDurableQueue(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		n := nodetest.Start(t, nodetest.SingleNodeConfig(t, "one")).AwaitReady()
		ch := n.Channel()
		q, err := ch.QueueDeclare("", true, false, false, false, nil)
		if err != nil {
			t.Fatal(err)
		}
		nodetest.Publish(t, ch, q.Name, "m")
		file := filepath.Join(t.TempDir(), "x")
		if _, err := n.RunCtl("backup", nil, file); err != nil {
			t.Fatal(err)
		}
		if _, err := ch.QueueDelete(q.Name, false, false, false); err != nil {
			t.Fatal(err)
		}
		if out, err := n.RunCtl("restore", nil, file); err != nil {
			t.Fatal(out, err)
		}
		if d, ok, err := ch.Get(q.Name, true); err != nil || !ok || string(d.Body) != "m" {
			t.Errorf("message in the restored queue = %q, %v", d.Body, err)
		}
	})
}

func TestRestoreDefinitionsLargerThanRequest(t *testing.T) {
	longtest.Require(t, "restores 70 MB of definitions")
	nodetest.RunSimulated(t, func(t *testing.T) {
		target := nodetest.Start(t, nodetest.SingleNodeConfig(t, "empty")).AwaitReady()
		const queues = 600
		writeBackup := func(lastType string) string {
			d := map[string][]map[string]any{
				"users": {}, "vhosts": {{"name": "shop"}}, "exchanges": {{"vhost": "shop", "name": "x", "type": "direct"}},
				"parameters": {{"vhost": "shop", "component": "vhost-limits", "name": "limits", "value": map[string]int{"max-queues": 1}}},
			}
			args := map[string]any{"note": strings.Repeat("x", 115_000)}
			for i := range queues {
				d["queues"] = append(d["queues"], map[string]any{"vhost": "shop", "name": fmt.Sprint("q", i), "arguments": args})
				d["bindings"] = append(d["bindings"], map[string]any{"vhost": "shop", "source": "x", "destination": fmt.Sprint("q", i), "destination_type": "queue"})
			}
			d["queues"][queues-1]["arguments"] = map[string]any{"x-queue-type": lastType}
			text, _ := json.Marshal(d)
			var b bytes.Buffer
			w := backup.NewWriter(&b, 0)
			_ = w.Definitions(text)
			_, _ = w.End()
			file := filepath.Join(t.TempDir(), "x")
			if err := os.WriteFile(file, b.Bytes(), 0o600); err != nil {
				t.Fatal(err)
			}
			return file
		}
		if _, err := target.RunCtl("restore", nil, writeBackup("no such type")); err == nil || target.Broker.View().VHost("shop") != nil {
			t.Fatalf("an error in the last queue must change nothing: %v", err)
		}
		file := writeBackup("classic")
		for _, c := range []struct {
			options map[string]string
			queues  []string
			want    int
		}{{map[string]string{"vhost": "shop"}, []string{"q7"}, 1}, {nil, nil, queues}} {
			if _, err := target.RunCtl("restore", c.options, append([]string{file}, c.queues...)...); err != nil {
				t.Fatal(err)
			}
			d := definitions.Export(target.Broker.View())
			if len(d.Queues) != c.want || len(d.Bindings) != c.want {
				t.Errorf("%d queues and %d bindings, want %d of each", len(d.Queues), len(d.Bindings), c.want)
			}
		}
	})
}

func TestInterruptedRestoreDoesNotBindRecreatedQueue(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		n := nodetest.Start(t, nodetest.SingleNodeConfig(t, "one")).AwaitReady()
		ch := n.Channel()
		must := func(_ any, err error) {
			t.Helper()
			if err != nil {
				t.Fatal(err)
			}
		}
		nodetest.Declare(t, ch, "q")
		must(nil, ch.QueueBind("q", "key", "amq.direct", false, nil))
		file := filepath.Join(t.TempDir(), "x")
		must(n.RunCtl("backup", nil, file))
		for _, tt := range []struct {
			name        string
			beforeRetry func()
			bindings    int
		}{
			{"the queue that the restore made", func() { nodetest.Declare(t, ch, "q") }, 1},
			{"another queue", func() { must(ch.QueueDelete("q", false, false, false)); nodetest.Declare(t, ch, "q") }, 0},
		} {
			must(ch.QueueDelete("q", false, false, false))
			part, err := definitions.Subset(readBackupDefinitions(t, file), n.Broker.View(), "/", []string{"q"})
			must(nil, err)
			plan, err := definitions.ReadBackup(part, failOnBindCluster{n.Metadata}, "/")
			must(nil, err)
			markers, _ := definitions.RestoreMarkers(n.Broker.View(), "/", []string{"q"})
			must(n.Metadata.AdministerAll(t.Context(), markers))
			if err := plan.Apply(t.Context(), "guest"); err == nil || n.Broker.View().Queue("/", "q") == nil {
				t.Fatalf("the restore was not interrupted after it declared the queue: %v", err)
			}
			tt.beforeRetry()
			must(n.RunCtl("restore", nil, file, "q"))
			if got := len(slices.Collect(n.Broker.View().BindingsToQueue("/", "q"))); got != tt.bindings {
				t.Errorf("%s has %d bindings, want %d", tt.name, got, tt.bindings)
			}
		}
	})
}

// failOnBindCluster interrupts an import at its first binding.
type failOnBindCluster struct{ admin.Metadata }

func (n failOnBindCluster) Declare(ctx context.Context, operator, vhost string, op mq.Op) error {
	if _, binds := op.(mq.QueueBind); binds {
		return context.Canceled
	}
	return n.Metadata.Declare(ctx, operator, vhost, op)
}

func readBackupDefinitions(t *testing.T, path string) []byte {
	t.Helper()
	b, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	all, err := backup.Check(bytes.NewReader(b))
	if err != nil {
		t.Fatal(err)
	}
	return all.Definitions
}
