package definitions_test

import (
	"fmt"
	"strings"
	"testing"

	"warren/fsm/meta"
	"warren/management/managementtest"
)

func TestInvalidFormerDeclarationsChangeNothing(t *testing.T) {
	for former, want := range map[string]string{
		`{}`:                "must be a list of objects",
		`[5]`:               "must be a list of objects",
		`[{"arguments":5}]`: "'arguments' must be an object",
		"[" + strings.Repeat("{},", meta.FormerMax) + "{}]": "at most 16",
	} {
		n := &managementtest.Node{}
		_, err := n.Execute(t.Context(), "import_definitions", `{"queues":[{"name":"q","former_declarations":`+former+`}]}`)
		if !strings.Contains(fmt.Sprint(err), want) || len(n.DeclaredOps) > 0 {
			t.Errorf("%s: got %v after %v, want %q", former, err, n.DeclaredOps, want)
		}
	}
}
