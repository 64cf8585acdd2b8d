package groups

import (
	"log/slog"
	"slices"
	"strings"
	"testing"
	"time"

	"warren/fsm/meta"
	"warren/management/managementtest"
	"warren/mq"
)

func TestOutageLog(t *testing.T) {
	type span struct{ from, to int } // in seconds
	for name, c := range map[string]struct {
		outages map[mq.GroupID]span
		want    []string
	}{
		"an election":            {map[mq.GroupID]span{1: {20, 23}}, nil},
		"a slow start":           {map[mq.GroupID]span{0: {0, 9}, 1: {0, 9}}, nil},
		"a group without queues": {map[mq.GroupID]span{3: {20, 50}}, nil},
		"the metadata":           {map[mq.GroupID]span{0: {20, 50}}, []string{`"the metadata is unavailable" nodes_down=`, `"the metadata is available again" duration=30s`}},
		"two groups at almost the same time": {map[mq.GroupID]span{1: {20, 50}, 2: {22, 52}}, []string{
			`"queues are unavailable" queues=2 examples="[a b]" groups="[1 2]"`, `"queues are available again" queues=2 examples="[a b]" groups="[1 2]" duration=30s`}},
		"an outage that grows and shrinks": {map[mq.GroupID]span{1: {20, 90}, 2: {40, 60}}, []string{
			`"queues are unavailable" queues=1 examples=[a]`, `"queues are unavailable" queues=1 examples=[b]`,
			`"queues are available again" queues=1 examples=[b] groups=[2] duration=20s groups_still_unavailable=[1]`,
			`"queues are available again" queues=1 examples=[a] groups=[1] duration=1m10s`}},
	} {
		t.Run(name, func(t *testing.T) {
			var n managementtest.Node
			n.Bootstrap()
			n.DeclareIn("a", 1)
			n.Apply(meta.GroupSet{ID: 2, Replicas: []mq.NodeID{"a1"}})
			n.DeclareIn("b", 2)
			var out strings.Builder
			l := newOutageLog(slog.New(slog.NewTextHandler(&out, nil)), time.Unix(0, 0))
			for second := range 100 {
				var leaderless []mq.GroupID
				for id, s := range c.outages {
					if s.from <= second && second < s.to {
						leaderless = append(leaderless, id)
					}
				}
				l.observe(time.Unix(int64(second), 0), n.View(), leaderless, nil)
			}
			if !slices.EqualFunc(slices.Collect(strings.Lines(out.String())), c.want, strings.Contains) {
				t.Errorf("logged\n%swant lines with\n%s", &out, strings.Join(c.want, "\n"))
			}
		})
	}
}
