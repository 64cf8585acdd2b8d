package scenarios

import (
	"context"
	"net"
	"net/http"
	"slices"
	"testing"
	"time"

	"warren/node/settings"
	"warren/test/sim/linktest"
)

func TestCutAndRepairBetweenClusters(t *testing.T) {
	var dial func(ctx context.Context, addr string) (net.Conn, error)
	captureDialer := func(cluster int, cfg *settings.Config) {
		if cluster == 0 {
			dial = cfg.Network.Dial
		}
	}
	linktest.RunWith(t, []int{1, 3}, captureDialer, func(t *testing.T, c []*linktest.Cluster) {
		client := http.Client{Timeout: time.Second, Transport: &http.Transport{
			DisableKeepAlives: true,
			DialContext: func(ctx context.Context, _, addr string) (net.Conn, error) {
				ctx, cancel := context.WithTimeout(ctx, time.Second)
				defer cancel()
				return dial(ctx, addr)
			},
		}}
		isReachable := func() bool {
			req, _ := http.NewRequest(http.MethodGet, c[1].URL()+"/api/overview", nil)
			req.SetBasicAuth("guest", "guest")
			resp, err := client.Do(req)
			return err == nil && resp.Body.Close() == nil && resp.StatusCode == http.StatusOK
		}
		repair := c[0].Cut(c[1])
		if isReachable() {
			t.Error("a request succeeded while the clusters were disconnected")
		}
		repair()
		if !isReachable() {
			t.Error("a request failed after the repair")
		}

		c[1].DeclareQueue("q", nil)
		c[1].Publish("", "q", linktest.Numbered(3)...)
		c[1].Kill(c[1].NodeNamed("node2"))()
		check(t, c[1].Heal())
		if got := linktest.Bodies(c[1].Drain("q", 3)); !slices.Equal(got, linktest.Numbered(3)) || c[0].Ready("q") != -1 {
			t.Errorf("got messages %q and a ready count of %d in the other cluster; want 3 messages and -1 (no such queue)", got, c[0].Ready("q"))
		}
	})
}
