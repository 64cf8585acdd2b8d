package diagnosis

import (
	"testing"
	"time"

	"warren/management/api"
)

func TestLinkFindings(t *testing.T) {
	const allOK, attention = "ok: All is well: 3 nodes, 7 queues.", "warning: The cluster is healthy. 1 thing needs attention."
	const status = " $ warren ctl shovel_status"
	ago := func(seconds time.Duration) time.Time { return healthyState(3).Now.Add(-seconds * time.Second) }
	running := func(p api.LinkProgress) api.LinkStatus {
		return api.LinkStatus{State: api.LinkRunning, Since: ago(900), LastError: "old", LastErrorAt: ago(900), Progress: p}
	}
	for name, c := range map[string]struct {
		link api.LinkStatus
		want []string
	}{
		"busy":           {running(api.LinkProgress{Oldest: ago(59)}), []string{allOK}},
		"briefly full":   {running(api.LinkProgress{Oldest: ago(2), Blocked: "full"}), []string{allOK}},
		"without a node": {api.LinkStatus{State: api.LinkUnknown}, []string{allOK}},
		"reconnecting": {
			api.LinkStatus{State: api.LinkTerminated, Since: ago(29), Reason: "EOF", LastError: "EOF", LastErrorAt: ago(1)},
			[]string{allOK, "notice link_failed: Link orders failed a moment ago: EOF" + status},
		},
		"down": {
			api.LinkStatus{State: api.LinkStarting, Since: ago(45), LastError: "refused", LastErrorAt: ago(5)},
			[]string{attention, "warning link_down: Link orders has been down for 45 s: refused" + status},
		},
		"never started": {
			api.LinkStatus{ID: api.LinkID{Kind: "queue-federation", VHost: "/", Name: "work", Upstream: "east"}, State: api.LinkStarting, Since: ago(30)},
			[]string{attention, "warning link_down: Link work (east) has been connecting for 30 s. $ warren ctl federation_status"},
		},
		"blocked": {
			running(api.LinkProgress{Oldest: ago(30), Blocked: "low on disk"}),
			[]string{attention, "warning link_blocked: Link orders is blocked: low on disk" + status},
		},
		"stalled": {
			running(api.LinkProgress{Oldest: ago(300)}),
			[]string{attention, "warning link_stalled: Link orders has waited 5 min for its destination to confirm a message." + status},
		},
	} {
		t.Run(name, func(t *testing.T) {
			if c.link.ID.Kind == "" {
				c.link.ID = api.LinkID{Kind: "shovel", VHost: "/", Name: "orders"}
			}
			s := healthyState(3)
			s.Links = []api.LinkStatus{c.link}
			check(t, s, c.want...)
		})
	}
}
