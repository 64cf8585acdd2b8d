package shovel_test

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"warren/management/api"
	"warren/node/settings"
	"warren/test/sim/linktest"
)

func linksAccount(c *linktest.Cluster) api.BudgetAccount {
	var status api.Status
	c.Do(http.MethodGet, "/api/warren/status", nil, &status)
	return status.Budget[slices.IndexFunc(status.Budget, func(a api.BudgetAccount) bool { return a.Holder == "links" })]
}

func TestStalledShovelsDoNotBlockOthers(t *testing.T) {
	smallHost := func(cluster int, cfg *settings.Config) {
		if cluster == 0 { // gives cluster 0 the smallest budget; it has no queues that the resulting alarm could block
			cfg.MemoryHighWatermarkBytes = 1
		}
	}
	linktest.RunWith(t, []int{1, 1, 1}, smallHost, func(t *testing.T, c []*linktest.Cluster) {
		host, sourceBroker, stalledBroker := c[0], c[1], c[2]
		startShovel := func(name string, to *linktest.Cluster, ackMode string) {
			host.SetParameter("shovel", name, object{
				"src-uri": sourceBroker.URIs(), "src-queue": name, "dest-uri": to.URIs(), "dest-queue": name + "-out", "ack-mode": ackMode,
			})
			host.AwaitShovel(name, "running")
		}
		bodiesOfSizes := func(sizes ...int) (bodies []string) {
			for i, size := range sizes {
				bodies = append(bodies, fmt.Sprint(i)+strings.Repeat("0123456", size/7))
			}
			return bodies
		}
		stalledShovels := []string{"on-confirm", "on-publish", "no-ack"}
		for _, mode := range stalledShovels {
			startShovel(mode, stalledBroker, mode)
		}
		startShovel("healthy", sourceBroker, "on-confirm")

		limit := int(linksAccount(host).Limit)
		repair, stalledBodies := host.Stall(stalledBroker), bodiesOfSizes(limit/2, limit/3, limit/8, limit/32, 10)
		for _, name := range stalledShovels {
			sourceBroker.Publish("", name, stalledBodies...)
		}
		<-time.After(time.Second)
		if used := int(linksAccount(host).Used); used < limit*3/4 || used > limit*11/10 {
			t.Errorf("the stalled shovels use %d of %d bytes", used, limit)
		}
		healthyBodies := bodiesOfSizes(0, limit+1, 100, limit/2, 5000)
		sourceBroker.Publish("", "healthy", healthyBodies...)
		if !slices.Equal(linktest.Bodies(sourceBroker.Drain("healthy-out", len(healthyBodies))), healthyBodies) {
			t.Error("the healthy shovel did not forward each message once and in order")
		}

		repair()
		for _, name := range stalledShovels {
			if !slices.Equal(linktest.Bodies(stalledBroker.Drain(name+"-out", len(stalledBodies))), stalledBodies) {
				t.Errorf("%s did not forward each message once and in order", name)
			}
		}
		host.Await("the shovels to release their memory", func() bool { return linksAccount(host).Used == 0 })
	})
}
