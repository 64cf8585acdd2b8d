package diagnosis

import (
	"cmp"
	"iter"
	"slices"
	"time"

	"warren/management/api"
)

const (
	findingsPerKindMax = 100
	// topQueuesMax is how many queues a Report lists.
	topQueuesMax = 5
)

// State is the input of a diagnosis. Its queues, exchanges and links are those that the operator may see.
type State struct {
	Now          time.Time
	Monitor      bool // the operator may see nodes and groups
	Members      []api.Member
	Groups       []api.Group
	Replicas     int // see api.Status
	FeatureLevel int
	LevelHeld    bool
	HasMismatch  bool           // see meta.View.Mismatch
	Standby      *api.Standby   // see api.Status
	Nodes        []api.NodeInfo // reports of the nodes that responded; nil if no node was queried

	QueueCount int
	Queues     []Queue // the queues that were examined
	// Unavailable lists queues whose group has no leader. MoreUnavailable counts such queues that are omitted
	// from the list.
	Unavailable     []Name
	MoreUnavailable int
	Incomplete      bool // the state of some queues or links is unknown
	Stalls          []api.Stall
	Declarations    []Finding          // about the arguments of queues and exchanges
	Holders         []api.Holder       // the clients that findings may name
	Paused          map[Name]time.Time // when each paused queue was paused
	SizeRequests    []SizeRequest
	// QueuesOf iterates over the queues of a group. It may be nil.
	QueuesOf func(group uint64) iter.Seq[Name]

	Links []api.LinkStatus

	ClientErrors []ClientError

	Space   []api.NodeSpace  // reports of the nodes that responded
	Blocked []api.QueueSpace // because a disk is short of space; without sizes
	Quotas  []Quota

	Acceptances *Acceptances // may be nil

	Past // with the losses that the operator may see

	groups []groupState // see groupStates
}

// Name identifies a queue or an exchange.
type Name struct{ VHost, Name string }

func compareNames(a, b Name) int {
	return cmp.Or(cmp.Compare(a.VHost, b.VHost), cmp.Compare(a.Name, b.Name))
}

// Diagnose applies all rules to a State.
func Diagnose(state *State) Report {
	s := new(*state) // a copy, because it caches the states of the groups
	if s.Standby.IsPassive() {
		s.dropTraffic()
	}
	findings := slices.Concat(s.clusterFindings(), s.clockFindings(), s.standbyFindings(), s.blockingFindings(), s.queueFindings(), s.linkFindings(), s.clientErrorFindings())
	if s.HasMismatch { // first, because it explains the groups without a leader
		mismatch := clusterFinding(RestoreMismatch, Critical, textMismatch, Values{})
		findings = slices.Insert(findings, 0, mismatch.withAdvice(adviceMismatch, ctlCommand("accept_restore")))
	}
	s.excuseRestarts(findings)
	slices.SortStableFunc(findings, func(a, b Finding) int { return b.Level.severity() - a.Level.severity() })
	findings, accepted := s.Acceptances.split(findings)
	r := Report{Level: OK, Tolerance: s.tolerance(), Findings: []Finding{}, Omitted: map[Kind]int{}, Queues: state.topQueues(), Standby: s.visibleStandby(), Space: s.space()}
	r.Accepted = accepted
	if s.MoreUnavailable > 0 {
		r.Omitted[QueueUnavailable] = s.MoreUnavailable
	}
	problems, count := s.MoreUnavailable, map[Kind]int{}
	for _, f := range findings {
		if f.Level != Notice {
			problems++
		}
		if count[f.Kind]++; count[f.Kind] > findingsPerKindMax {
			r.Omitted[f.Kind]++
		} else {
			r.Findings = append(r.Findings, f)
		}
	}
	switch {
	case problems == 0 && s.Standby.IsPassive():
		r.Headline = newPhrase(textStandbyHealthy, Values{"lag_ms": s.standbyLag().Milliseconds()})
	case problems == 0 && s.Monitor && s.runningNodes() < len(s.Members):
		r.Headline = newPhrase(textHealthyWithNodeDown, Values{"running": s.runningNodes(), "nodes": len(s.Members)})
	case problems == 0 && s.Monitor:
		r.Headline = newPhrase(textAllHealthy, Values{"nodes": len(s.Members), "queues": s.QueueCount})
	case problems == 0:
		r.Headline = newPhrase(textQueuesHealthy, Values{"queues": s.QueueCount})
	case findings[0].VHost == "":
		r.Level, r.Headline = findings[0].Level, findings[0].Phrase
	case s.Monitor && findings[0].Level == Warning: // a warning about the cluster would sort first
		r.Level, r.Headline = Warning, newPhrase(textHealthyWithWarnings, Values{"n": problems})
	default:
		r.Level, r.Headline = findings[0].Level, newPhrase(textNeedAttention, Values{"n": problems})
	}
	return r
}

func (s *State) runningNodes() (n int) {
	for _, m := range s.Members {
		if m.Alive {
			n++
		}
	}
	return n
}

// topQueues returns the queues with the most messages. Ties are ordered by rate.
func (s *State) topQueues() []Load {
	loads := []Load{}
	for i := range s.Queues {
		if l := s.Queues[i].currentLoad(); l.Ready+l.Unacked > 0 || l.In != nil && *l.In > 0 {
			loads = append(loads, l)
		}
	}
	// Ignore a backlog of less than one second's traffic. Counting it would reorder busy queues at each poll.
	sortKey := func(l Load) (backlog int64, in float64) {
		if l.In != nil {
			in = *l.In
		}
		if float64(l.Ready) > in {
			backlog = l.Ready
		}
		return backlog, in
	}
	slices.SortFunc(loads, func(a, b Load) int {
		aBacklog, aIn := sortKey(a)
		bBacklog, bIn := sortKey(b)
		return cmp.Or(cmp.Compare(bBacklog, aBacklog), cmp.Compare(bIn, aIn), cmp.Compare(a.VHost, b.VHost), cmp.Compare(a.Name, b.Name))
	})
	return loads[:min(len(loads), topQueuesMax)]
}
