package intercept

import (
	"testing"
	"time"

	"warren/mq"
	"warren/mq/amqp10"
	"warren/mq/basic"
	"warren/mq/format"
)

func TestAnnotate(t *testing.T) {
	own := basic.Properties{Present: basic.HasHeaders, Headers: mq.Table{{Key: routedByKey, Value: "publisher"}}}
	for mode, wantNode := range map[Mode]string{Keep: "publisher", Overwrite: "node"} {
		var m amqp10.Message
		if err := m.Parse(amqp10.AppendMessage(nil, format.Encode("", "q", own, nil))); err != nil {
			t.Fatal(err)
		}
		Options{Time: mode, Node: mode}.Annotate(&m, "node", time.UnixMilli(1234))
		headers := format.Headers(m.ContentIn(nil, "", "q"))
		node, _ := headers.String(routedByKey)
		if ms, _ := headers.Int("timestamp_in_ms"); ms != 1234 || node != wantNode {
			t.Errorf("mode %d: headers = %v, want the time 1234 and the node %q", mode, headers, wantNode)
		}
	}
}
