package standby

import (
	"cmp"
	"net/url"
	"time"

	"warren/fsm/meta"
	"warren/internal/fields"
)

// progressSetting holds the revision of a long round, and the bytes that it still lacks.
const progressSetting = "site/progress"

// Status describes a cluster's role. It has no credentials.
type Status struct {
	Role       meta.SiteRole
	Configured bool     // the cluster has followed another, or has been asked to hand over
	Peer       []string // the URLs of the other cluster
	// PointMs is the replication point, by the standby's clock: the standby has all that the primary had
	// confirmed by then. It is 0 during the first copy.
	PointMs int64
	// Lag is the time since PointMs, or since the first copy began. It is 0 unless the cluster is a standby.
	Lag time.Duration
	// LagBytes is what a long round still has to copy, and otherwise the size of the last round's messages.
	LagBytes int64
	Problem  string // why the last round or handover failed
}

// StatusOf returns the status that a View shows.
func StatusOf(v *meta.View, nowMs int64) Status {
	st := stateOf(v)
	status := Status{Role: st.Role, Configured: st.Revision > 0, PointMs: st.PointMs, Problem: st.Problem}
	if n := len(st.Supersedes); n > 0 && len(st.URLs) == 0 {
		st.URLs = st.Supersedes[n-1].URLs
	}
	for _, address := range st.URLs {
		status.Peer = append(status.Peer, withoutCredentials(address))
	}
	if st.Role == meta.SiteStandby {
		status.Lag = time.Duration(max(0, nowMs-cmp.Or(st.PointMs, st.SinceMs))) * time.Millisecond
		status.LagBytes = st.LagBytes
		progress, _ := v.Setting(progressSetting)
		if p := fields.Read([]byte(progress)); p.Uint() == st.Revision {
			status.LagBytes, status.Problem = p.Int(), ""
		}
	}
	return status
}

func progressOp(revision uint64, lacking int64) meta.Op {
	return meta.SettingPut{Name: progressSetting, Value: string(fields.AppendInt(fields.AppendUint(nil, revision), lacking))}
}

// withoutCredentials also drops the query, which may have the password of a key.
func withoutCredentials(address string) string {
	u, err := url.Parse(address)
	if err != nil {
		return "(invalid URL)"
	}
	return (&url.URL{Scheme: u.Scheme, Host: u.Host, Path: u.Path}).String()
}
