package definitions_test

import (
	"fmt"
	"strings"
	"testing"

	"warren/fsm/meta"
	"warren/management/definitions"
	"warren/management/managementtest"
	"warren/mq"
)

func TestImportNamesWhatItLeavesDifferent(t *testing.T) {
	n := new(managementtest.Node)
	n.View() // creates the state
	n.Apply(meta.ExchangeDeclare{VHost: "/", Name: "x", Type: "direct", Durable: true})
	n.Apply(meta.QueueDeclare{VHost: "/", Name: "q", Durable: true, Group: 1})

	for file, want := range map[string]string{
		`{"exchanges":[{"name":"x","type":"topic"}]}`:                          "type",
		`{"exchanges":[{"name":"x","arguments":{"alternate-exchange":"y"}}]}`:  "alternate-exchange",
		`{"queues":[{"name":"q","arguments":{"x-max-length":5}}]}`:             "x-max-length",
		`{"exchanges":[{"name":"x","type":"direct"}],"queues":[{"name":"q"}]}`: "",
	} {
		result, err := n.Execute(t.Context(), "import_definitions", file)
		_, difference, _ := strings.Cut(fmt.Sprint(result), "differs from the file")
		if err != nil || !strings.Contains(difference, want) || want == "" && difference != "" {
			t.Errorf("%s: got %v, %v, want a difference in %q", file, result, err, want)
		}
	}
}

func TestChangeKeepsTheFormOfAQueuesArguments(t *testing.T) {
	view := new(managementtest.Node).View()
	for _, c := range []struct {
		declared  mq.Table
		wantsText bool
	}{
		{mq.Table{{Key: "x-max-length", Value: "5"}}, true},
		{mq.Table{{Key: "x-expires", Value: "5000"}, {Key: "x-overflow", Value: "drop-head"}}, true},
		{mq.Table{{Key: "x-max-length", Value: int64(5)}}, false},
		{mq.Table{{Key: "x-overflow", Value: "drop-head"}}, false},
	} {
		q := &meta.Queue{Args: definitions.QueueArguments(view, "/", c.declared)}
		if got := definitions.KeepsTexts(q, "x-max-length"); got != c.wantsText {
			t.Errorf("a queue with %v keeps texts: %v", c.declared, got)
		}
	}
}
