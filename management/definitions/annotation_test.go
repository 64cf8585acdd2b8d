package definitions_test

import (
	"encoding/json"
	"strconv"
	"strings"
	"testing"

	"warren/fsm/meta"
	"warren/internal/costtest"
	"warren/management/api"
	"warren/management/definitions"
	"warren/management/managementtest"
	"warren/mq"
)

func TestMismatchedAnnotationIgnored(t *testing.T) {
	args := mq.Table{{Key: "x-max-length", Value: int64(5)}, {Key: "x-expires", Value: int64(9)}, {Key: "x-overflow", Value: "drop-head"}}
	annotation := mq.Table{{Key: "x-max-length", Value: "6"}, {Key: "x-expires"}, {Key: "x-overflow", Value: "0"}, {Key: "x-message-ttl", Value: "1"}}
	got := api.Properties(definitions.GivenArguments(&meta.Queue{Args: meta.WithGiven(args, annotation)}))
	if want := api.Properties(args); string(got) != string(want) {
		t.Errorf("shown as %s, want %s", got, want)
	}
}

func TestBackupPreservesAnnotation(t *testing.T) {
	source, target := new(managementtest.Node), new(managementtest.Node)
	args := definitions.QueueArguments(source.View(), "/", mq.Table{{Key: "x-max-length", Value: "5"}})
	source.Apply(meta.QueueDeclare{VHost: "/", Name: "q", Durable: true, Group: 1, Args: args})
	source.Apply(meta.PolicySet{Policy: meta.Policy{VHost: "/", Name: "p", ApplyTo: meta.ApplyToAll, Definition: mq.Table{{Key: "ha-mode", Value: "all"}}}})
	file, err := json.Marshal(definitions.ExportForBackup(source.View()))
	if want := `"arguments":{"x-max-length":5},"as_given":{"x-max-length":"5"}`; err != nil || !strings.Contains(string(file), want) {
		t.Fatalf("%s lacks %s: %v", file, want, err)
	}
	plan, err := definitions.ReadBackup(file, target, "/")
	if err != nil {
		t.Fatal(err)
	}
	if err := plan.Apply(t.Context(), "guest"); err != nil {
		t.Fatal(err)
	}
	if got, want := strings.Join(target.DeclaredOps, " "), "QueueDeclare{Name:q Durable:true Args:[{x-max-length 5} {x-warren-as-given [{x-max-length 5}]}] Restored:true}"; got != want {
		t.Errorf("declared %s\nwant %s", got, want)
	}
	if target.View().Policy("/", "p") == nil {
		t.Errorf("policy with a mirroring key was skipped: %v", plan.Skipped)
	}
}

func TestHeadersAreNotNormalized(t *testing.T) {
	o, err := definitions.ParseObject([]byte(`{"headers":{"expires":"5","x-max-length":"5"}}`))
	if err != nil {
		t.Fatal(err)
	}
	if got := string(api.Properties(o.Table("headers"))); got != `{"expires":"5","x-max-length":"5"}` {
		t.Errorf("headers = %s, want the values kept as strings", got)
	}
}

// Any client that declares a queue can send an annotation, and each listing of the queues reads it.
func TestLongAnnotationReadInLinearTime(t *testing.T) {
	costtest.Linear(t, 16_000, func(n int) func() {
		var args, annotation mq.Table
		for i := range n {
			args = append(args, mq.Field{Key: strconv.Itoa(100_000 + i)})
			annotation = append(annotation, mq.Field{Key: strconv.Itoa(200_000 + i)})
		}
		return func() {
			if got := definitions.GivenArguments(&meta.Queue{Args: meta.WithGiven(args, annotation)}); len(got) != n {
				t.Errorf("%d of %d arguments were shown", len(got), n)
			}
		}
	})
}
