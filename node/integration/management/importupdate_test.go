package management

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/rabbitmq/amqp091-go"

	"warren/management/api"
	"warren/management/command"
	"warren/mq"
	"warren/node"
	"warren/node/nodetest"
)

func importFile(t *testing.T, n *nodetest.Node, words, file string) (string, error) {
	t.Helper()
	path := filepath.Join(t.TempDir(), "definitions.json")
	nodetest.MustSucceed(t, os.WriteFile(path, []byte(file), 0o600))
	return n.RunCtl("import_definitions", changeOptions(words), path)
}

func expectImport(t *testing.T, n *nodetest.Node, words, file string, wanted ...string) string {
	t.Helper()
	out, err := importFile(t, n, words, file)
	nodetest.MustSucceed(t, err)
	expectTexts(t, out, wanted...)
	return out
}

func TestImportChangesQueuesOnlyWithUpdate(t *testing.T) {
	// The dead letters of "letters" need the exchange, the queue and the binding of the same file.
	const file = `{"exchanges":[{"name":"dlx","type":"fanout"}],"bindings":[{"source":"dlx","destination":"dead"}],"queues":[
		{"name":"letters","arguments":{"x-max-length":3,"x-dead-letter-exchange":"dlx"}},
		{"name":"cut","arguments":{"x-max-length":"4"}},
		{"name":"transient","durable":true},
		{"name":"dead"}]}`
	withSingleNode(t, func(t *testing.T, n *nodetest.Node, ch *amqp091.Channel) {
		nodetest.DeclareFilledQueue(t, ch, "letters", nil, 10, 0)
		nodetest.DeclareFilledQueue(t, ch, "cut", amqp091.Table{"x-expires": 900000}, 10, 0)
		declareFilledTransient(t, ch, "transient", 2)
		effects := []string{
			"queue 'cut' in vhost '/': x-expires: 900000 -> not set, x-max-length: not set -> 4\n",
			"queue 'transient' in vhost '/': durable: false -> true\n",
			"Remove: messages of queue 'letters' in vhost '/': 7 messages, to the dead-letter exchange\n",
			"Remove: messages of queue 'cut' in vhost '/': 6 messages, to the trash\n",
		}

		if out := expectImport(t, n, "--dry-run", file); strings.Contains(out, "Update: ") {
			t.Errorf("the plan of a plain import is:\n%s", out)
		}
		expectImport(t, n, "--update --dry-run", file, effects...)
		expectReady(t, n, "cut", 10)

		expectImport(t, n, "--update", file, append(effects, "Trash: entry ", "change_queue --finish")...)
		for queue, want := range map[string]int{"letters": 3, "dead": 7, "cut": 4, "transient": 2} {
			expectReady(t, n, queue, want)
		}
		n.ExpectCtl("transient\ttrue\ttrue", "list_queues", "name", "durable", "changing")

		expectImport(t, n, "", `{"queues":[{"name":"cut","arguments":{"x-max-length":1}}]}`)
		expectReady(t, n, "cut", 4)
	})
}

func TestImportGroupsItsNotesAndGivesTotals(t *testing.T) {
	withSingleNode(t, func(t *testing.T, n *nodetest.Node, ch *amqp091.Channel) {
		var queues []string
		for i := range 3 {
			nodetest.DeclareFilledQueue(t, ch, fmt.Sprint("q", i), nil, 2*i+1, 0)
			queues = append(queues, fmt.Sprintf(`{"name":"q%d","arguments":{"x-max-length":1,"x-message-ttl":900000}}`, i))
		}

		for _, words := range []string{"--update --dry-run", "--update"} {
			out := expectImport(t, n, words, `{"queues":[`+strings.Join(queues, ",")+`]}`,
				"Note: queue 'q0' in vhost '/' and 2 more: The messages in the queue keep the TTL", "Total: 3 queues; 6 messages, to the trash\n")
			if strings.Count(out, "Note: ") != 1 {
				t.Errorf("%s repeats a note:\n%s", words, out)
			}
		}
	})
}

// failingChanger fails for one queue, as it does when a node stops. If isLate is set, the queue has changed by then.
type failingChanger struct {
	command.QueueChanger
	queue  string
	isLate bool
}

func (c failingChanger) ChangeQueue(ctx context.Context, caller api.Caller, vhost string, change mq.QueueChange) (err error) {
	if change.Name != c.queue || c.isLate {
		err = c.QueueChanger.ChangeQueue(ctx, caller, vhost, change)
	}
	if change.Name == c.queue {
		return errors.New("a node has stopped")
	}
	return err
}

func TestStoppedImportListsWhatItHasChanged(t *testing.T) {
	const file = `{"queues":[{"name":"a","arguments":{"x-max-length":1}},{"name":"b","arguments":{"x-max-length":1}},{"name":"c","arguments":{"x-max-length":1}}]}`
	for isLate, changed := range map[bool]int{false: 1, true: 2} {
		nodetest.RunSimulated(t, func(t *testing.T) {
			n := nodetest.StartWith(t, nodetest.SingleNodeConfig(t, "one"), func(p *node.Parts) {
				p.Source.Commands.QueueChanger = failingChanger{p.Source.Commands.QueueChanger, "b", isLate}
			}).AwaitReady()
			for _, queue := range []string{"a", "b", "c"} {
				nodetest.DeclareFilledQueue(t, n.Channel(), queue, nil, 3, 0)
			}

			_, err := importFile(t, n, "--update", file)
			out := fmt.Sprint(err)
			expectTexts(t, out, "a node has stopped", "Updated: queue 'a'", "Remove: messages of queue 'a' in vhost '/': 2 messages, to the trash")
			if strings.Count(out, "Updated: ") != changed || strings.Count(out, "Trash: entry ") != changed {
				t.Errorf("want %d changed queues:\n%s", changed, out)
			}
		})
	}
}

func TestImportPlanCountsAMessageOnceForPoliciesAndChanges(t *testing.T) {
	const file = `{"policies":[{"name":"p","pattern":"^q$","definition":{"max-length":6,"max-length-bytes":900}}],
		"queues":[{"name":"q","arguments":{"x-max-length":2,"x-max-length-bytes":1000}}]}`
	withSingleNode(t, func(t *testing.T, n *nodetest.Node, ch *amqp091.Channel) {
		nodetest.DeclareFilledQueue(t, ch, "q", nil, 10, 0)
		expectImport(t, n, "--update --dry-run", file, "4 deleted at once", "4 messages, to the trash", "The policy 'p' sets max-length-bytes to 900")
	})
}

func TestImportChangesNothingIfAQueueCannotChange(t *testing.T) {
	withSingleNode(t, func(t *testing.T, n *nodetest.Node, ch *amqp091.Channel) {
		nodetest.Declare(t, ch, "first")
		nodetest.Declare(t, ch, "second")

		for want, fields := range map[string]string{
			"cannot become transient":  `"durable":false`,
			"auto_delete is fixed":     `"auto_delete":true`,
			"x-queue-type is fixed":    `"arguments":{"x-queue-type":"stream"}`,
			"an integer of at least 0": `"arguments":{"x-max-length":-1}`,
			"the limit is 65536":       `"arguments":{"remark":"` + strings.Repeat("a", 70_000) + `"}`,
		} {
			file := `{"vhosts":[{"name":"new"}],"queues":[{"name":"first","arguments":{"x-max-length":1}},{"name":"second",` + fields + `}]}`
			_, err := importFile(t, n, "--update", file)
			expectTexts(t, fmt.Sprint(err), want, "Nothing was changed.")
		}

		if v := n.Broker.View(); v.VHost("new") != nil || len(v.Queue("/", "first").Args) > 0 {
			t.Error("a refused import has changed something")
		}
	})
}

func TestImportWithUpdateKeepsWhatTheFileDoesNotChange(t *testing.T) {
	withSingleNode(t, func(t *testing.T, n *nodetest.Node, ch *amqp091.Channel) {
		nodetest.DeclareWithArgs(t, ch, "typed", amqp091.Table{"since": time.Unix(5, 0), "bytes": []byte{0xff}, "x-max-length": int16(5)})
		nodetest.DeclareWithArgs(t, ch, "quorum", amqp091.Table{"x-queue-type": "quorum"})
		n.DeclareStream("stream", amqp091.Table{"x-max-age": "1D"})
		n.API("guest").Must(t, http.MethodPut, "/api/queues/%2F/given", `{"durable":true,"arguments":{"x-message-ttl":"5000"}}`)

		for _, file := range []string{
			string(n.API("guest").Must(t, http.MethodGet, "/api/definitions", nil)),
			`{"queues":[{"name":"typed"},{"name":"quorum","arguments":{}},{"name":"stream","arguments":{"x-max-age":"24h"}}]}`,
		} {
			if out := expectImport(t, n, "--update --dry-run", file); strings.Contains(out, "Update: ") {
				t.Errorf("the plan of %s is:\n%s", file, out)
			}
		}
	})
}

func TestImportWithUpdateOverHTTP(t *testing.T) {
	const file = `{"queues":[{"name":"q","arguments":{"x-max-length":3}}]}`
	withSingleNode(t, func(t *testing.T, n *nodetest.Node, ch *amqp091.Channel) {
		server := n.API("guest")
		nodetest.DeclareFilledQueue(t, ch, "q", nil, 10, 0)

		expectTexts(t, string(server.Must(t, http.MethodPost, "/api/warren/definitions/preview?update=true", file)), `"queue_changes":[`, `"removed":7`)
		server.Must(t, http.MethodPost, "/api/definitions", file)
		if r := server.Do(t, http.MethodPost, "/api/definitions?update=maybe", file); r.StatusCode != http.StatusBadRequest {
			t.Errorf("update=maybe: %d %s", r.StatusCode, r.Body)
		}
		for _, path := range []string{"/api/definitions", "/api/definitions/%2F"} {
			expectTexts(t, string(server.Do(t, http.MethodPost, path+"?update=true&dry_run=true", file).Body), "bad_request", "definitions/preview")
			expectTexts(t, string(server.Do(t, http.MethodPost, path+"?update=true&dry-run", file).Body), "bad_request", "definitions/preview")
		}
		server.Must(t, http.MethodPost, "/api/definitions?dry_run=true", file)
		expectReady(t, n, "q", 10)

		r := server.Do(t, http.MethodPost, "/api/definitions/%2F?update=true", file)
		expectReady(t, n, "q", 3)
		expectTexts(t, string(server.Must(t, http.MethodGet, "/api/warren/trash/"+r.Header.Get(api.TrashHeader), nil)), `"kind":"queue_change"`)
	})
}

func TestBackupsAndExportsCarryAnUnfinishedChange(t *testing.T) {
	withSingleNode(t, func(t *testing.T, source *nodetest.Node, ch *amqp091.Channel) {
		declareFilledTransient(t, ch, "q", 1)
		expectChange(t, source, "q", "--durable --set x-max-length=5")
		expectChange(t, source, "q", "--set x-max-length=6")
		nodetest.MustSucceed(t, tryDeclare(source, "q", false, nil))
		want := api.FormerDeclarations(source.Broker.View().Queue("/", "q").Former)

		for save, load := range map[string]string{"backup": "restore", "export_definitions": "import_definitions"} {
			target, file := nodetest.StartSingle(t, save), filepath.Join(t.TempDir(), save)
			source.ExpectCtl("", save, file)
			target.ExpectCtl("", load, file)

			if got := api.FormerDeclarations(target.Broker.View().Queue("/", "q").Former); len(got) != 2 || !reflect.DeepEqual(got, want) {
				t.Errorf("after %s, the former declarations are %+v, want %+v", load, got, want)
			}
			nodetest.MustSucceed(t, tryDeclare(target, "q", false, nil))
			nodetest.MustSucceed(t, tryDeclare(target, "q", true, amqp091.Table{"x-max-length": 6}))

			// A second import leaves the existing queue as it is.
			expectChange(t, target, "q", "--finish")
			target.ExpectCtl("", load, file)
			target.ExpectCtl("q\tfalse", "list_queues", "name", "changing")
		}
	})
}
