package schedule

const replicationStream = 0x70617274

// lowerReplicationLimits makes the small entries of a schedule go in several parts and windows, and lets a short pause of a
// follower fill its inbox.
func (g *generator) lowerReplicationLimits() {
	for i := range g.Clusters {
		limits := &g.Clusters[i].Limits
		limits.AppendPartBytes = pick(g, 0, 0, 0, 64, 256, 1024)
		limits.InboxRequests = pick(g, 0, 0, 8, 16)
	}
}
