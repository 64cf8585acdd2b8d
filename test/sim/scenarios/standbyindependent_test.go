package scenarios

import (
	"testing"
	"time"

	"warren/test/sim/linktest"
)

func TestLinksDeletedDuringATestKeepTheQueuesOfProduction(t *testing.T) {
	for _, component := range []string{"federation-upstream", "shovel"} {
		t.Run(component, func(t *testing.T) {
			simulateSites(t, 3, func(t *testing.T, sites []*fixture) {
				east, west, remote := sites[0], sites[1], sites[2]
				east.DeclareQueue("q", nil)
				east.Bind("q", "", "amq.fanout")
				east.SetPolicy("f", "^amq.fanout$", "exchanges", linktest.Object{"federation-upstream-set": "all"})
				east.SetParameter(component, "link", map[string]linktest.Object{
					"federation-upstream": {"uri": remote.URIs()},
					"shovel":              {"src-uri": remote.URIs(), "src-exchange": "amq.fanout", "dest-uri": "amqp://", "dest-queue": "q"},
				}[component])
				<-time.After(10 * time.Second)
				repair := east.Cut(remote.Cluster)
				<-time.After(3 * time.Minute) // the link's connections end

				west.standby("unpair", nil)
				west.standby("promote", nil, "test")
				west.ClearParameter(component, "link")
				remote.Publish("amq.fanout", "", "before")
				west.standby("promote", nil)
				<-time.After(time.Minute)
				remote.Publish("amq.fanout", "", "after")
				repair()
				<-time.After(2 * time.Minute)
				checkEqual(t, "messages", east.Ready("q"), 2)
			})
		})
	}
}
