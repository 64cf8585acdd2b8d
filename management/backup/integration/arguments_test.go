package integration

import (
	"bytes"
	"context"
	"math"
	"reflect"
	"testing"
	"time"

	"warren/fsm/meta"
	"warren/management/backup"
	"warren/management/definitions"
	"warren/management/managementtest"
	"warren/mq"
)

// argsRecorder records the arguments of a restore's declarations. The test has one queue, one exchange and
// one binding, which an import declares sequentially.
type argsRecorder struct {
	*managementtest.Node
	args []mq.Table
}

func (d *argsRecorder) Declare(_ context.Context, _, _ string, op mq.Op) error {
	d.args = append(d.args, reflect.ValueOf(op).FieldByName("Args").Interface().(mq.Table))
	return nil
}

func TestArgumentsRoundTrip(t *testing.T) {
	for name, f := range map[string]mq.Field{
		"timestamp":          {Key: "k", Value: time.Unix(1700000000, 0)},
		"decimal":            {Key: "k", Value: mq.Decimal{Scale: 2, Value: 150}},
		"bytes":              {Key: "k", Value: []byte{0xff, 0}},
		"non-UTF-8 string":   {Key: "k", Value: "\xff"},
		"non-UTF-8 key":      {Key: "\xff", Value: true},
		"32 bits":            {Key: "k", Value: int32(5)}, // an unbind matches only the same integer width
		"above 63 bits":      {Key: "k", Value: uint64(math.MaxUint64)},
		"infinity":           {Key: "k", Value: math.Inf(1)},
		"digits in a string": {Key: "expires", Value: "5"},
		"nested":             {Key: "k", Value: []any{mq.Table{{Key: "k", Value: int8(1)}}}},
		"plain string":       {Key: "k", Value: "v"},
	} {
		t.Run(name, func(t *testing.T) {
			source := &managementtest.Node{}
			source.Bootstrap()
			source.Apply(meta.QueueDeclare{VHost: "/", Name: "q", Durable: true, Group: 1, Args: mq.Table{f}})
			source.Apply(meta.ExchangeDeclare{VHost: "/", Name: "x", Type: "headers", Durable: true, Args: mq.Table{f}})
			source.Bind("x", "q", "", f.Key, f.Value)
			snapshot, err := backup.Begin(t.Context(), source, "c", "1", false)
			if err != nil {
				t.Fatal(err)
			}
			defer snapshot.Close(t.Context())
			var file bytes.Buffer
			if _, err := snapshot.Write(t.Context(), &file); err != nil {
				t.Fatal(err)
			}
			contents, err := backup.Check(&file)
			if err != nil {
				t.Fatal(err)
			}
			target := &argsRecorder{Node: &managementtest.Node{}}
			p, err := definitions.ReadBackup(contents.Definitions, target, "/")
			if err == nil {
				err = p.Apply(t.Context(), "ann")
			}
			original := source.View().Queue("/", "q").Args
			if want := []mq.Table{original, original, original}; err != nil || !reflect.DeepEqual(target.args, want) {
				t.Errorf("got %#v, %v; want %#v each time", target.args, err, original)
			}
		})
	}
}
