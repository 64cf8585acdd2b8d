package harness

import (
	"fmt"
	"math"
	"time"

	"warren/management/api"
)

const feedUser, feedPassword = "standby", "feed-password"

// standbyPollInterval is long, because a status surveys the queues.
const standbyPollInterval = 200 * time.Millisecond

// HTTPAddresses returns the host:port of each node's HTTP listener.
func (c *Cluster) HTTPAddresses() (addresses []string) {
	for _, n := range c.nodes {
		addresses = append(addresses, n.host.HTTP)
	}
	return addresses
}

// Follow makes c the standby of primary, without waiting for the first copy. The addresses lead to the primary's
// HTTP listeners.
func (c *Cluster) Follow(primary *Cluster, addresses []string) {
	c.t.Helper()
	primary.Node(1).MustCtl("add_user", feedUser, feedPassword)
	primary.Node(1).MustCtl("set_user_tags", feedUser, "standby")
	c.FollowAt(addresses)
}

// FollowAt is like Follow for a primary that already has the standby's account.
func (c *Cluster) FollowAt(addresses []string) {
	c.t.Helper()
	args := []string{"standby", "follow"}
	for _, address := range addresses {
		args = append(args, fmt.Sprintf("http://%s:%s@%s", feedUser, feedPassword, address))
	}
	c.Node(1).MustCtl(args...)
}

// StandbyStatus returns the progress that the first node reports. If it reports none, only Problem is set.
func (c *Cluster) StandbyStatus() api.Standby {
	st, err := c.Status(1)
	switch {
	case err != nil:
		return api.Standby{Problem: err.Error()}
	case st.Standby == nil:
		return api.Standby{Problem: "the cluster is not a standby"}
	}
	return *st.Standby
}

// WaitCaughtUp waits until a standby has all that its primary has now. WaitTimeout starts again whenever the
// bytes that it lacks reach a new minimum.
func (c *Cluster) WaitCaughtUp() {
	c.t.Helper()
	nowMs := time.Now().UnixMilli()
	var st api.Standby
	for lacking := int64(math.MaxInt64); st.PointMs <= nowMs; lacking = st.LagBytes {
		Await(c.t, "the standby's progress", func() bool {
			<-time.After(standbyPollInterval)
			st = c.StandbyStatus()
			return st.PointMs > nowMs || 0 < st.LagBytes && st.LagBytes < lacking
		}, func() string { return fmt.Sprintf("%+v", st) })
	}
}
