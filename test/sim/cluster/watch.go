package cluster

import (
	"slices"
	"strings"
	"time"

	"warren/test/harness/fault"
	"warren/test/sim/situation"
)

// Messages that Raft logs. Unlike polling, they show each event at the instant when it occurs. TestTriggers
// and TestWatchedLineAttributes fail if their text changes.
const (
	lineElected       = "raft: election won"
	lineReconfiguring = "raft: updating configuration"
	lineRestored      = "raft: snapshot restore progress"
	lineInstalled     = "raft: Installed remote snapshot"
)

func isWatched(message string) bool {
	return message == lineElected || message == lineReconfiguring || message == lineRestored || message == lineInstalled
}

// watchLine checks the invariants of Raft groups, and fires triggers.
func (c *Cluster) watchLine(m *machine, p *process, l *logLine) {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch l.message {
	case lineElected:
		c.recordElection(m, p, l.value("group"))
		c.fireTriggers(fault.Elected, m, l.value("group"))
	case lineReconfiguring:
		c.checkVoters(m, l)
		c.proposedVoters[l.value("group")] = voterProposals{last: votersOf(l), previous: c.proposedVoters[l.value("group")].last}
		c.fireTriggers(fault.Reconfiguring, m, l.value("group"))
	case lineRestored:
		c.checkRestore(m, p, l)
	case lineInstalled:
		c.recordEvent(situation.Snapshot, p.queuesOf(l.value("group"))...)
		c.fireTriggers(fault.Installed, m, l.value("group"))
	}
}

// voterProposals holds the voters of a group's last two membership changes. They are tracked because a change
// takes effect as soon as it is in a log, whereas a node's status shows it only once it is applied.
type voterProposals struct{ last, previous []string }

// votersOf returns the node IDs of the voters listed in a lineReconfiguring log line.
func votersOf(l *logLine) (ids []string) {
	for _, rest := range strings.Split(l.value("servers"), "Suffrage:Voter ID:")[1:] {
		id, _, _ := strings.Cut(rest, " ")
		ids = append(ids, id)
	}
	return ids
}

// checkVoters checks that a group adds a replacement before it drops a voter, unless an operator is removing
// that node from the cluster. The caller holds c.mu.
func (c *Cluster) checkVoters(leader *machine, l *logLine) {
	if command := l.value("command"); command != "RemoveServer" && command != "DemoteVoter" {
		return
	}
	remaining := slices.DeleteFunc(slices.Clone(c.members), func(m *machine) bool { return m.beingRemoved })
	dropped := slices.IndexFunc(remaining, func(m *machine) bool { return m.id == l.value("server-id") })
	if voters := len(votersOf(l)); dropped >= 0 && voters < min(replicasMin, len(remaining)) {
		c.reportLocked("%s drops %s from group %s without an operator's command, which leaves %d voters", leader.name, remaining[dropped].name, l.value("group"), voters)
	}
}

// snapshot identifies a snapshot of a group.
type snapshot struct{ group, index string }

// restoresMax is how often a process may restore one snapshot while no fault is active. A leader resends it
// if the response was lost, and a restart of Raft also restores it.
const restoresMax = 4

// checkRestore checks that a replica does not install the same snapshot repeatedly. The caller holds c.mu.
func (c *Cluster) checkRestore(m *machine, p *process, l *logLine) {
	if c.hasInterferingFault() {
		return
	}
	s := snapshot{l.value("group"), l.value("last-index")}
	p.restoreCounts[s]++
	if p.restoreCounts[s] > restoresMax {
		c.reportLocked("%s installs the snapshot at index %s of group %s again and again", m.name, s.index, s.group)
	}
}

// leaderChange is an election, or the move of a queue of vhost.
type leaderChange struct {
	at    time.Time
	vhost string
}

func (c *Cluster) noteLeaderChange(l *logLine) {
	change := leaderChange{at: l.at}
	if l.message == "queue moved to another group" {
		change.vhost = l.attrs[0].Value.String()
	} else if !strings.Contains(l.message, "election won") {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.leaderChanges = append(c.leaderChanges, change)
	if change.vhost != "" {
		c.recordEvent(situation.Move, situation.Place{VHost: change.vhost, Queue: l.value("queue")})
	}
}

// LeaderChanges returns the times at which a queue of a vhost may have got a new leader.
func (c *Cluster) LeaderChanges(vhost string) (times []time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, change := range c.leaderChanges {
		if change.vhost == "" || change.vhost == vhost {
			times = append(times, change.at)
		}
	}
	return times
}
