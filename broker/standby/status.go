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
	// IncompleteSinceMs is the last replication point of a standby that has given it up for disk space, and
	// otherwise 0. PointMs is then 0.
	IncompleteSinceMs int64
	// Lag is the time since that point, or since the first copy began. It is 0 unless the cluster is a standby.
	Lag time.Duration
	// LagBytes is what a long round still has to copy, and otherwise the size of the last round's messages.
	LagBytes int64
	Problem  string // why the last round or handover failed

	// See api.Standby for these.
	PeerID                   string
	Learned, Unreachable     []string
	Test, Unpaired, Diverged bool
	Standbys, OtherPrimaries []OtherCluster
}

// OtherCluster is what a primary knows of another cluster.
type OtherCluster struct {
	ID        string
	URLs      []string
	Lag       time.Duration
	FirstCopy bool
	Diverged  bool
	Problem   string
}

// StatusOf returns the status that a View shows.
func StatusOf(v *meta.View, nowMs int64) Status {
	st := stateOf(v)
	status := Status{Role: st.Role, Configured: st.Revision > 0, PointMs: st.PointMs, Problem: st.Problem}
	if st.Role == meta.SiteStandby {
		status.Lag = time.Duration(max(0, nowMs-cmp.Or(st.PointMs, st.IncompleteSinceMs, st.SinceMs))) * time.Millisecond
		status.LagBytes, status.IncompleteSinceMs = st.LagBytes, st.IncompleteSinceMs
		progress, _ := v.Setting(progressSetting)
		if p := fields.Read([]byte(progress)); p.Uint() == st.Revision {
			status.LagBytes, status.Problem = p.Int(), ""
		}
	}
	status.Diverged = st.Role == meta.SiteStandby && needsChoice(status.Problem)
	status.addPartner(v, st)
	status.addRecords(v, st, nowMs)
	return status
}

func (status *Status) addPartner(v *meta.View, st state) {
	status.Test = st.Test
	status.Unpaired = st.Role == meta.SiteStandby && len(st.URLs) == 0
	if status.Unpaired {
		status.Problem = "the pairing has ended: promote this cluster, or make it follow again"
		return
	}
	partners := partnersOf(v, st)
	if len(partners) == 0 {
		return
	}
	p, book := partners[len(partners)-1], addressBookOf(v, st)
	status.PeerID, status.Peer = p.Cluster, allWithoutCredentials(p.URLs)
	status.Learned, status.Unreachable = allWithoutCredentials(p.Verified), book.unreachable()
}

func (status *Status) addRecords(v *meta.View, st state, nowMs int64) {
	if st.Role == meta.SiteSuperseded || st.Test {
		return
	}
	serves := map[string]bool{}
	for _, r := range servingRecordsOf(v, st, nowMs) {
		serves[r.Cluster] = true
		problem := cmp.Or(r.Problem, "a former standby serves clients too")
		status.OtherPrimaries = append(status.OtherPrimaries, OtherCluster{ID: r.Cluster, URLs: r.URLs, Problem: problem})
		status.Problem = problem
	}
	for _, r := range recordsOf(v, st, standbyPrefix) {
		if !serves[r.Cluster] {
			status.Standbys = append(status.Standbys, r.describeStandby(nowMs))
		}
	}
}

// describeStandby assumes that a standby has copied nothing since its last report, once the next one is overdue.
func (r record) describeStandby(nowMs int64) OtherCluster {
	standby := OtherCluster{ID: r.Cluster, URLs: r.URLs, Lag: max(0, milliseconds(r.LagMs)), FirstCopy: r.FirstCopy, Problem: r.Problem}
	standby.Diverged = needsChoice(r.Problem)
	if r.age(nowMs) <= recordLifetime {
		return standby
	}
	standby.Lag += r.age(nowMs)
	standby.Problem = "it has stopped reporting, so it is down, cut off or unable to log in"
	if r.Problem != "" {
		standby.Problem += "; before that: " + r.Problem
	}
	return standby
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

func allWithoutCredentials(addresses []string) (urls []string) {
	for _, address := range addresses {
		urls = append(urls, withoutCredentials(address))
	}
	return urls
}
