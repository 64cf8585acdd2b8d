package nemesis

import (
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"warren/test/harness/fault"
	"warren/test/harness/load"
)

// Kind is a kind of fault schedule. A seed determines its order and timing.
type Kind struct {
	Name string
	// Long kinds are omitted unless the number of schedules is given explicitly, as by make partition.
	Long     bool
	nodesMin int
	run      func(*Run, *rand.Rand)
	// heartbeat is the interval that clients request; 0 means the default.
	heartbeat time.Duration
	// skewsClocks is set if the schedule leaves no majority of right clocks. Flows with expiry or delays are then omitted.
	skewsClocks bool
	// delaysLinks is set if the schedule adds latency to links. Outage lengths are then not checked, because
	// a busy machine adds to the latency.
	delaysLinks bool
	// replicasMoveFromNodes, if not 0, is the smallest cluster size at which the schedule makes replicas move
	// to other nodes. The checks then do not know where the replicas are.
	replicasMoveFromNodes int
	// startsOnRelease is set if the nodes start with the binary of the last released revision.
	startsOnRelease bool
	// disk is the subdirectory of each node to put on a small disk.
	disk string
	// Additional node settings and client flows.
	flags, env []string
	flows      []load.Flow
}

// kinds returns all kinds. A seed selects the kind at its index modulo the length of this list, so adding a
// kind changes the meaning of existing seeds.
func kinds() []Kind {
	return []Kind{
		{Name: "nothing", nodesMin: 3, run: noFault},
		{Name: string(fault.Isolate), nodesMin: 3, run: isolateNode(Dropped, 6000, 12000)},
		{Name: "isolate-reject", nodesMin: 3, run: isolateNode(Refused, 5000, 11000)},
		{Name: string(fault.IsolateInbound), nodesMin: 3, run: dropInbound},
		{Name: string(fault.IsolateOutbound), nodesMin: 3, run: dropOutbound},
		{Name: string(fault.CutPair), nodesMin: 3, run: cutLink(Dropped, 7000, 14000)},
		{Name: "pair-reject", nodesMin: 3, run: cutLink(Refused, 7000, 14000)},
		{Name: string(fault.OneWay), nodesMin: 3, run: cutOneDirection},
		{Name: "flap", nodesMin: 3, run: flapNode},
		{Name: "flap-pairs", nodesMin: 3, run: flapLinks},
		{Name: string(fault.LossyLinks), nodesMin: 3, run: makeLinksLossy},
		{Name: "rotate", nodesMin: 3, run: isolateInTurn},
		{Name: "cut-kill-cut", nodesMin: 3, run: killIsolated},
		{Name: "cut-kill-other", nodesMin: 3, run: isolateAndKillOther},
		{Name: "cut-freeze-other", nodesMin: 3, run: isolateAndFreezeOther},
		{Name: "swap", nodesMin: 3, run: swapIsolatedNode},
		{Name: string(fault.IsolateAll), nodesMin: 3, run: isolateAll},
		{Name: "all-apart-kill", nodesMin: 3, run: killAllIsolated},
		{Name: "pair-freeze-bridge", nodesMin: 3, run: freezeBridge},
		{Name: "pair-kill-bridge", nodesMin: 3, run: killBridge},
		{Name: "blips", nodesMin: 3, run: cutAllBriefly},
		{Name: "long-pair", nodesMin: 3, run: cutLink(Dropped, 40_000, 40_000)},
		{Name: "short-reject", nodesMin: 3, run: cutLink(Refused, 700, 700)},
		{Name: "reject-storm", nodesMin: 3, run: rejectBriefly},
		{Name: "reject-oneway", nodesMin: 3, run: rejectOneDirection},
		{Name: "kill-two", nodesMin: 3, run: killTwo},
		{Name: "long-isolate", nodesMin: 3, run: isolateNode(Dropped, 36_000, 36_000)},
		{Name: "anything", nodesMin: 3, run: randomFaults},
		{Name: string(fault.SlowLinks), nodesMin: 3, run: slowLinks, delaysLinks: true},
		{Name: "slow-isolate", nodesMin: 3, run: isolateWithSlowLinks, delaysLinks: true},
		{Name: "clocks-apart", nodesMin: 3, run: skewClocks, skewsClocks: true},
		{Name: "clock-jumps", nodesMin: 3, run: jumpClocks},
		{Name: "clients-cut", nodesMin: 3, run: cutOffClients, heartbeat: 4 * time.Second},
		{Name: "join-cut", nodesMin: 3, run: joinDuringIsolation},
		{Name: "join-apart", nodesMin: 3, run: joinPartitioned},
		{Name: string(fault.Drain), nodesMin: 3, run: drainAndRevive},
		{Name: "rolling-restart", nodesMin: 3, run: rollingRestart, Long: true},
		{Name: "shrink-join", nodesMin: 3, run: shrinkAndJoin, replicasMoveFromNodes: 4, Long: true},
		{Name: "lost-replaced", nodesMin: 3, run: replaceLostNode, replicasMoveFromNodes: 4, Long: true},
		{Name: "replicas-move", nodesMin: 3, run: forceReplicaMoves, replicasMoveFromNodes: 3, Long: true},
		{Name: "operators", nodesMin: 3, run: randomOperations, replicasMoveFromNodes: 4, Long: true},
		{Name: "upgrade", nodesMin: 3, run: upgrade, startsOnRelease: true, Long: true},
		{Name: "kill-in-turn", nodesMin: 3, run: killInTurn, Long: true},
		{Name: "stop-in-turn", nodesMin: 3, run: stopInTurn, Long: true},
		{Name: "freeze-leader", nodesMin: 3, run: freezeLeader},
		{Name: "damage", nodesMin: 3, run: corruptMetadata},
		{Name: "full-logs", nodesMin: 3, run: fillLogDisks, disk: logDisk, flows: bulkFlows(), Long: true},
		{Name: "full-logs-boltdb", nodesMin: 3, run: fillLogDisks, disk: wholeDisk, flows: bulkFlows(), Long: true,
			flags: []string{"--raft-log-store", "boltdb"}, env: []string{"WARREN_DISK_FREE_LIMIT=1"}},
		{Name: "halves", nodesMin: 5, run: partitionInTwo},
		{Name: "halves-bridge", nodesMin: 5, run: partitionWithBridge},
		{Name: "ring", nodesMin: 5, run: partitionAsRing},
		{Name: "halves-kill", nodesMin: 5, run: killInMajority},
	}
}

func noFault(r *Run, _ *rand.Rand) { r.Pause(3 * time.Second) }

// Kinds returns the kinds in the comma-separated list names or, if it is empty, all kinds that suit n nodes.
func Kinds(n int, names string) []Kind {
	return slices.DeleteFunc(kinds(), func(k Kind) bool {
		if names != "" {
			return !slices.Contains(strings.Split(names, ","), k.Name)
		}
		return k.nodesMin > n
	})
}
