package diagnosis

import (
	"math"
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
	return &st
}

// dropTraffic removes the facts about traffic, which a passive cluster does not have.
func (s *State) dropTraffic() {
	s.Queues, s.Unrouted, s.Stalls, s.Links, s.Paused, s.SizeRequests = nil, nil, nil, nil, nil, nil
}

// standbyLag rounds up, so that it never understates a loss.
func (s *State) standbyLag() time.Duration {
	return time.Duration(math.Ceil(s.Standby.LagSeconds)) * time.Second
}

// standbyFindings reports a passive cluster that could not take over without a large loss, and a promoted
// one that fails to stop its former primary.
func (s *State) standbyFindings() []Finding {
	st := s.visibleStandby()
	if st == nil {
		return nil
	}
	v := Values{"lag_ms": s.standbyLag().Milliseconds(), "role": st.Role, "reason": st.Problem}
	report := func(kind Kind, level Level, text, advice string) []Finding {
		if st.Problem != "" && level == Warning {
			advice = adviceStandbyProblem
		}
		return []Finding{clusterFinding(kind, level, text, v).withAdvice(advice, ctlCommand("standby", "status"))}
	}
	switch {
	case st.Role == api.RolePrimary && len(st.Peer) > 0 && st.Problem != "":
		return report(TwoPrimaries, Critical, textTwoPrimaries, adviceStandbyProblem)
	case st.Role == api.RolePrimary:
		return nil
	case st.Role == api.RoleSuperseded:
		return report(Superseded, Critical, textSuperseded, adviceSuperseded)
	case st.Role != api.RoleStandby:
		return report(RoleChanging, Warning, textRoleChanging, adviceRoleChanging)
	case st.PointMs == 0:
		return report(StandbyBehind, Warning, textFirstCopy, adviceFirstCopy)
	case s.standbyLag() > standbyLagMax:
		return report(StandbyBehind, Warning, textStandbyBehind, adviceStandbyBehind)
	}
	return nil
}
