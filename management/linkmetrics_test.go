package management

import (
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"warren/internal/simtime"
	"warren/management/api"
	"warren/management/link"
	"warren/management/managementtest"
)

func TestLinkMetrics(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		n := managementtest.SampleNode()
		n.Bootstrap()
		n.Links.All = []api.LinkStatus{
			{
				ID: api.LinkID{Kind: link.Shovel, VHost: "/", Name: "s"}, State: api.LinkRunning,
				Progress: api.LinkProgress{Forwarded: 7, Oldest: time.Now().Add(-time.Minute)},
			},
			{ID: api.LinkID{Kind: link.QueueFederation, VHost: "/", Name: "\xff", Upstream: "u"}, State: api.LinkTerminated},
		}
		w := httptest.NewRecorder()
		metricsHandler(newSource(n), "0.1.0", slog.New(slog.DiscardHandler)).ServeHTTP(w, httptest.NewRequestWithContext(t.Context(), http.MethodGet, "/metrics", nil))
		for _, want := range []string{
			`rabbitmq_shovel_dynamic{status="running"} 1`, `rabbitmq_federation_links{status="running"} 0`, `rabbitmq_federation_links{status="error"} 1`,
			`warren_link_messages_forwarded_total{kind="shovel",link="s",upstream="",vhost="/"} 7`,
			`warren_link_oldest_pending_age_seconds{kind="shovel",link="s",upstream="",vhost="/"} 60`,
			`warren_link_up{kind="queue-federation",link="\"\\xff\"",upstream="u",vhost="/"} 0`,
		} {
			if !strings.Contains(w.Body.String(), "\n"+want+"\n") {
				t.Errorf("no line %s", want)
			}
		}
	})
}
