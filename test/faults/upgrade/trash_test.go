package upgrade

import (
	"encoding/json"
	"testing"

	"warren/test/harness"
)

// checkTrashedQueue undoes the entry of the trash that has a queue's name.
func checkTrashedQueue(t *testing.T, n *harness.Node, queue string, want []expectedMessage) {
	var entries []struct{ ID, Name string }
	out, err := n.Ctl("list_trash", "--formatter", "json")
	if err == nil {
		err = json.Unmarshal([]byte(out), &entries)
	}
	if err != nil {
		t.Fatalf("list_trash: %v\n%s", err, out)
	}

	for _, e := range entries {
		if e.Name == queue {
			ctl(t, n, "undo", e.ID)
		}
	}
	checkQueue(t, n, queue, want)
}

func checkAcknowledged(t *testing.T, n *harness.Node, queue string, want []expectedMessage) {
	ctl(t, n, "replay", queue, "--since", "2020-01-01T00:00")
	checkQueue(t, n, queue, want)
}
