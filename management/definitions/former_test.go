package definitions_test

import (
	"fmt"
	"strconv"
	"strings"
	"testing"

	"warren/fsm/meta"
	"warren/management/managementtest"
)

func nodeAtLevel(level int) *managementtest.Node {
	n := &managementtest.Node{}
	n.Bootstrap()
	n.Apply(meta.SettingPut{Name: meta.LevelSetting, Value: strconv.Itoa(level)})
	return n
}

func TestFormerDeclarationsAreSkippedDuringAnUpgrade(t *testing.T) {
	n := nodeAtLevel(meta.LevelQueueChanges - 1)
	out := mustImport(t, n, `{"queues":[{"name":"q","former_declarations":[{"durable":false}]}]}`)
	if !strings.HasPrefix(out, "Skipped: the former declarations of queue 'q'") || fmt.Sprint(n.DeclaredOps) != "[QueueDeclare{Name:q Durable:true}]" {
		t.Errorf("the import printed %q, and declared %v", out, n.DeclaredOps)
	}
}

func TestUpdateIsRefusedDuringAnUpgrade(t *testing.T) {
	n := nodeAtLevel(meta.LevelQueueChanges - 1)
	n.DeclareIn("q", 1)
	_, err := n.Execute(t.Context(), "import_definitions", `{"queues":[{"name":"q","arguments":{"x-max-length":1}}]}`, "--update=true")
	if text := fmt.Sprint(err); !strings.Contains(text, "changing a queue") || !strings.HasSuffix(text, "Nothing was changed.") {
		t.Errorf("got %v", err)
	}
}

func TestInvalidFormerDeclarationsChangeNothing(t *testing.T) {
	for former, want := range map[string]string{
		`{}`:                "must be a list of objects",
		`[5]`:               "must be a list of objects",
		`[{"arguments":5}]`: "'arguments' must be an object",
		"[" + strings.Repeat("{},", meta.FormerMax) + "{}]": "at most 16",
	} {
		n := nodeAtLevel(meta.LevelQueueChanges)
		_, err := n.Execute(t.Context(), "import_definitions", `{"queues":[{"name":"q","former_declarations":`+former+`}]}`)
		if !strings.Contains(fmt.Sprint(err), want) || len(n.DeclaredOps) > 0 {
			t.Errorf("%s: got %v after %v, want %q", former, err, n.DeclaredOps, want)
		}
	}
}
