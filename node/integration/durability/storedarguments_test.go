package durability

import (
	"fmt"
	"net/http"
	"path/filepath"
	"testing"

	"warren/fsm/meta"
	"warren/management/api"
	"warren/mq"
	"warren/mq/queuearg"
	"warren/node/nodetest"
)

// An older build has stored these arguments without checking them.
func TestInvalidStoredArgumentsAreRestored(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		source, dir := nodetest.StartSingle(t, "source"), t.TempDir()
		nodetest.Declare(t, source.Channel(), "plain")
		stored := []mq.Table{
			{{Key: queuearg.GroupHeader, Value: int64(1)}},
			{{Key: queuearg.GroupHeader, Value: ""}},
			{{Key: queuearg.GroupHeader, Value: "k"}, {Key: "x-max-priority", Value: int64(3)}},
			{{Key: queuearg.DeliveryRate, Value: int64(0)}, {Key: queuearg.AtomicTransactions, Value: "yes"}},
		}
		for i, args := range stored {
			source.Propose(meta.QueueDeclare{VHost: "/", Name: fmt.Sprint(i), Durable: true, Group: source.Broker.View().Queue("/", "plain").Group, Args: args})
			nodetest.Publish(t, source.Channel(), fmt.Sprint(i), "m")
		}
		for save, load := range map[string]string{"backup": "restore", "export_definitions": "import_definitions"} {
			target, file := nodetest.StartSingle(t, save), filepath.Join(dir, save+".json")
			source.ExpectCtl("", save, file)
			target.ExpectCtl("kept without effect", load, file)
			for i := range stored {
				name := fmt.Sprint(i)
				got, want := api.Properties(target.Broker.View().Queue("/", name).Args), api.Properties(source.Broker.View().Queue("/", name).Args)
				if _, found, err := target.Channel().Get(name, true); string(got) != string(want) || found != (load == "restore") || err != nil {
					t.Errorf("%s: arguments %s, want %s; get: %v, %v", load, got, want, found, err)
				}
			}
		}
	})
}

func TestImportRefusesOtherInvalidArguments(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		n := nodetest.StartSingle(t, "one")
		for product, argument := range map[string]string{"": queuearg.DeliveryRate, "Warren": "x-max-length"} {
			queue := map[string]any{"vhost": "/", "name": "q", "arguments": map[string]any{argument: -1}}
			if r := n.API("guest").Do(t, http.MethodPost, "/api/definitions", map[string]any{"product_name": product, "queues": []any{queue}}); r.StatusCode != http.StatusBadRequest {
				t.Errorf("%s in a file of %q: %d %s, want 400", argument, product, r.StatusCode, r.Body)
			}
		}
	})
}
