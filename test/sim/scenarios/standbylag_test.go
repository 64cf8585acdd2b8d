package scenarios

import (
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"warren/management/api"
	"warren/node/settings"
	"warren/test/sim/linktest"
	"warren/test/sim/network"
)

// A primary with distant nodes is paused less often. The wait for the next pause must not count as lag twice.
func TestStandbyOfASlowPrimaryReportsAFreshPoint(t *testing.T) {
	linktest.RunWith(t, []int{3, 1}, func(int, *settings.Config) {}, func(t *testing.T, c []*linktest.Cluster) {
		east, west := &fixture{c[0], t}, &fixture{c[1], t}
		east.Do("PUT", "/api/users/copier", linktest.Object{"password": "secret", "tags": "standby"}, nil)
		east.DeclareQueue("q", nil)
		west.follow(east)
		defer c[0].Impair(c[0].Cluster, network.Impairment{Latency: 20 * time.Millisecond})()
		ch := east.Channel()
		var st api.Standby
		for range 5 {
			for pointMs := st.PointMs; st.PointMs == pointMs; st = west.standbyStatus() {
				check(t, ch.Publish("", "q", false, false, amqp091.Publishing{}))
				<-time.After(100 * time.Millisecond)
			}
		}
		if st.LagSeconds > 1 {
			t.Errorf("the lag just after a round is %.2f s, want at most 1 s", st.LagSeconds)
		}
	})
}
