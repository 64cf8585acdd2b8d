package command

import (
	"strings"
	"testing"

	"warren/management/api"
)

func TestStatusShowsALastingBlock(t *testing.T) {
	st := &api.Status{Members: []api.Member{{Name: "node1"}, {Name: "node2", BlocksQueues: true}}}
	if got := memberAlarms(st); len(got) != 1 || !strings.HasPrefix(got[0], "node2: low on disk") {
		t.Errorf("the alarms are %q", got)
	}
}
