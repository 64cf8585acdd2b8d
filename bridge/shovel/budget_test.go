package shovel_test

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"warren/management/api"
	"warren/node"
	"warren/test/sim/linktest"
)

func linksAccount(c *linktest.Cluster) api.BudgetAccount {
	var status api.Status
	c.Do(http.MethodGet, "/api/warren/status", nil, &status)
	return status.Budget[slices.IndexFunc(status.Budget, func(a api.BudgetAccount) bool { return a.Holder == "links" })]
}

func TestStalledShovelsDoNotBlockOthers(t *testing.T) {
	smallHost := func(cluster int, cfg *node.Config) {
		if cluster == 0 { // cluster 0 has the smallest budget, and no queues that its alarm could block
			cfg.MemoryHighWatermarkBytes = 1
		}
	}
	linktest.RunWith(t, []int{1, 1, 1}, smallHost, func(t *testing.T, c []*linktest.Cluster) {
		host, near, far := c[0], c[1], c[2]
		start := func(name string, to *linktest.Cluster, ackMode string) {
			host.SetParameter("shovel", name, object{
				"src-uri": near.URIs(), "src-queue": name, "dest-uri": to.URIs(), "dest-queue": name + "-out", "ack-mode": ackMode,
			})
			host.AwaitShovel(name, "running")
		}
		messages := func(sizes ...int) (bodies []string) {
			for i, size := range sizes {
				bodies = append(bodies, fmt.Sprint(i)+strings.Repeat("0123456", size/7))
			}
			return bodies
		}
		stalled := []string{"on-confirm", "on-publish", "no-ack"}
		for _, mode := range stalled {
			start(mode, far, mode)
		}
		start("healthy", near, "on-confirm")

		limit := int(linksAccount(host).Limit)
		repair, held := host.Stall(far), messages(limit/2, limit/3, limit/8, limit/32, 10)
		for _, name := range stalled {
			near.Publish("", name, held...)
		}
		<-time.After(time.Second)
		if used := int(linksAccount(host).Used); used < limit*3/4 || used > limit*11/10 {
			t.Errorf("the stalled shovels use %d of %d bytes", used, limit)
		}
		passing := messages(0, limit+1, 100, limit/2, 5000)
		near.Publish("", "healthy", passing...)
		if !slices.Equal(linktest.Bodies(near.Drain("healthy-out", len(passing))), passing) {
			t.Error("the healthy shovel did not forward each message once and in order")
		}

		repair()
		for _, name := range stalled {
			if !slices.Equal(linktest.Bodies(far.Drain(name+"-out", len(held))), held) {
				t.Errorf("%s did not forward each message once and in order", name)
			}
		}
		host.Await("the shovels to release their memory", func() bool { return linksAccount(host).Used == 0 })
	})
}
