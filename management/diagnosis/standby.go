package diagnosis

import (
	"math"
	"strings"
	"time"

	"warren/management/api"
)

// standbyLagMax is the highest lag without a warning. It covers a failover in either cluster.
const standbyLagMax = 30 * time.Second

// visibleStandby returns the cluster's role, without the addresses and errors that only monitors may see.
func (s *State) visibleStandby() *api.Standby {
	if s.Standby == nil || s.Monitor {
		return s.Standby
	}
	st := *s.Standby
	st.Peer, st.Problem = []string{}, ""
	st.PeerID, st.Learned, st.Unreachable = "", nil, nil
	st.Standbys, st.OtherPrimaries = nil, nil
	return &st
}

// dropTraffic removes the facts about traffic, which a passive cluster does not have.
func (s *State) dropTraffic() {
	s.Queues, s.Stalls, s.Links, s.Paused, s.SizeRequests = nil, nil, nil, nil, nil
	s.Losses, s.Declarations = nil, nil
}

// standbyLag rounds up, so that it never understates a loss.
func (s *State) standbyLag() time.Duration {
	return time.Duration(math.Ceil(s.Standby.LagSeconds)) * time.Second
}

// standbyFindings reports a passive cluster that could not take over without a large loss, and the problems
// of the clusters that this one is paired with.
func (s *State) standbyFindings() []Finding {
	st := s.visibleStandby()
	if st == nil {
		return nil
	}
	v := Values{"lag_ms": s.standbyLag().Milliseconds(), "role": st.Role, "reason": st.Problem}
	report := func(kind Kind, level Level, text, advice string) []Finding {
		if st.Problem != "" && kind != Superseded {
			advice = adviceStandbyProblem
		}
		return []Finding{clusterFinding(kind, level, text, v).withAdvice(advice, ctlCommand("standby", "status"))}
	}
	switch {
	case st.Test:
		return []Finding{clusterFinding(TestPromotion, Warning, textTestPromotion, v).withAdvice(adviceTestPromotion, "")}
	case st.Role == api.RolePrimary:
		return primaryFindings(st)
	case st.Unpaired:
		return []Finding{clusterFinding(StandbyBehind, Warning, textUnpaired, v).withAdvice(adviceUnpaired, "")}
	case st.Diverged:
		return report(StandbyBehind, Critical, textDiverged, adviceUnpaired)
	case st.Role == api.RoleSuperseded:
		return report(Superseded, Critical, textSuperseded, adviceSuperseded)
	case st.Role != api.RoleStandby:
		return report(RoleChanging, Warning, textRoleChanging, adviceRoleChanging)
	case st.IncompleteSinceMs != 0:
		return report(StandbyBehind, Warning, textIncompleteCopy, adviceFirstCopy)
	case st.PointMs == 0:
		return report(StandbyBehind, Warning, textFirstCopy, adviceFirstCopy)
	case s.standbyLag() > standbyLagMax:
		return report(StandbyBehind, Warning, textStandbyBehind, adviceStandbyBehind)
	case len(st.Unreachable) > 0:
		v["nodes"] = strings.Join(st.Unreachable, ", ")
		return []Finding{clusterFinding(PrimaryAddresses, Warning, textPrimaryUnreachable, v).withAdvice(advicePrimaryUnreachable, "")}
	}
	return nil
}

func primaryFindings(st *api.Standby) (all []Finding) {
	command := ctlCommand("standby", "status")
	for _, c := range st.OtherPrimaries {
		v := Values{"cluster": c.Label(), "reason": c.Problem}
		all = append(all, clusterFinding(TwoPrimaries, Critical, textTwoPrimaries, v).withAdvice(adviceTwoPrimaries, command))
	}
	for _, c := range st.Standbys {
		if c.LagSeconds <= standbyLagMax.Seconds() && !c.Diverged {
			continue
		}
		text := textStandbyLags
		if c.Problem != "" {
			text = textStandbyStalled
		} else if c.FirstCopy {
			text = textStandbyCopies
		}
		v := Values{"cluster": c.Label(), "reason": c.Problem, "lag_ms": int64(math.Ceil(c.LagSeconds)) * 1000}
		all = append(all, clusterFinding(StandbyStalled, Warning, text, v).withAdvice(adviceStandbyStalled, command))
	}
	return all
}
