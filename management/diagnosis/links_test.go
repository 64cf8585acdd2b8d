package diagnosis

import (
	"testing"
	"time"

	"warren/management/api"
)

func TestLinkFindings(t *testing.T) {
	const allOK, oneWarning = "ok: All is well: 3 nodes, 7 queues.", "warning: The cluster is healthy. 1 thing needs attention."
	const statusCommandSuffix = " $ warren ctl shovel_status"
	secondsAgo := func(seconds time.Duration) time.Time { return healthyState(3).Now.Add(-seconds * time.Second) }
	runningLink := func(p api.LinkProgress) api.LinkStatus {
		return api.LinkStatus{State: api.LinkRunning, Since: secondsAgo(900), LastError: "old", LastErrorAt: secondsAgo(900), Progress: p}
	}
	for name, c := range map[string]struct {
		link api.LinkStatus
		want []string
	}{
		"busy":           {runningLink(api.LinkProgress{Oldest: secondsAgo(59)}), []string{allOK}},
		"briefly full":   {runningLink(api.LinkProgress{Oldest: secondsAgo(2), Blocked: "full"}), []string{allOK}},
		"without a node": {api.LinkStatus{State: api.LinkUnknown}, []string{allOK}},
		"reconnecting": {
			api.LinkStatus{State: api.LinkTerminated, Since: secondsAgo(29), Reason: "EOF", LastError: "EOF", LastErrorAt: secondsAgo(1)},
			[]string{allOK, "notice link_failed: Link orders failed a moment ago: EOF" + statusCommandSuffix},
		},
		"down": {
			api.LinkStatus{State: api.LinkStarting, Since: secondsAgo(45), LastError: "refused", LastErrorAt: secondsAgo(5)},
			[]string{oneWarning, "warning link_down: Link orders has been down for 45 s: refused" + statusCommandSuffix},
		},
		"unassigned": {
			api.LinkStatus{State: api.LinkStarting, Reason: "waiting for a node to run it"},
			[]string{oneWarning, "warning link_down: Link orders is waiting for a node to run it." + statusCommandSuffix},
		},
		"fails after each reconnect": {
			api.LinkStatus{State: api.LinkRunning, Since: secondsAgo(1), LastError: "nack", LastErrorAt: secondsAgo(3), FailingSince: secondsAgo(50)},
			[]string{oneWarning, "warning link_down: Link orders has been down for 50 s: nack" + statusCommandSuffix},
		},
		"never started": {
			api.LinkStatus{ID: api.LinkID{Kind: "queue-federation", VHost: "/", Name: "work", Upstream: "east"}, State: api.LinkStarting, Since: secondsAgo(30)},
			[]string{oneWarning, "warning link_down: Link work (east) has been connecting for 30 s. $ warren ctl federation_status"},
		},
		"blocked": {
			runningLink(api.LinkProgress{Oldest: secondsAgo(30), Blocked: "low on disk"}),
			[]string{oneWarning, "warning link_blocked: Link orders is blocked: low on disk" + statusCommandSuffix},
		},
		"stalled": {
			runningLink(api.LinkProgress{Oldest: secondsAgo(300)}),
			[]string{oneWarning, "warning link_stalled: Link orders has waited 5 min for its destination to confirm a message. $ warren ctl restart_shovel -p / orders"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			if c.link.ID.Kind == "" {
				c.link.ID = api.LinkID{Kind: "shovel", VHost: "/", Name: "orders"}
			}
			s := healthyState(3)
			s.Links = []api.LinkStatus{c.link}
			wantDiagnosis(t, s, c.want...)
		})
	}
}
