package standby

import (
	"cmp"
	"context"
	"encoding/json"
	"slices"
	"time"

	"warren/fsm/meta"
)

// A cluster keeps its records of other clusters in settings, which any node may overwrite. That is safe, because
// they only inform operators, and the next report corrects them. A setting's name is a prefix and a cluster's ID.
const (
	standbyPrefix = "site/standby/" // a standby of this cluster
	servingPrefix = "site/serving/" // a cluster of the pair that serves clients
)

const (
	// recordInterval is the least time between two writes of a record whose report stays the same.
	recordInterval = 9 * time.Second
	// recordLifetime is the age at which a record no longer describes the present. It allows for a lost report.
	recordLifetime = 25 * time.Second
	// recordsMax limits the records with one prefix. A further one replaces the oldest.
	recordsMax = 16
)

// report is what a cluster tells its present or former primary about itself.
type report struct {
	Serves    bool     `json:",omitempty"` // it is a primary, and not for a test
	URLs      []string `json:",omitempty"` // without credentials
	LagMs     int64    `json:",omitempty"`
	FirstCopy bool     `json:",omitempty"`
	Problem   string   `json:",omitempty"`
	// MessageBytesMax is set while a standby's disk is too full. It is the size of all messages above which that has no
	// room for kept ones. A purge does not change it much, so it is still valid after one.
	MessageBytesMax int64 `json:",omitempty"`
}

// record is the last stored report of a cluster.
type record struct {
	report
	Cluster string
	Pairing uint64
	AtMs    int64
	SinceMs int64 // of this cluster's state, so that the record ends when this cluster becomes a standby
}

func (r record) age(nowMs int64) time.Duration { return milliseconds(nowMs - r.AtMs) }

func milliseconds(n int64) time.Duration { return time.Duration(n) * time.Millisecond }

// repeats reports whether r adds too little to old to be worth a write.
func (r record) repeats(old record) bool {
	isSamePair := r.Pairing == old.Pairing && r.SinceMs == old.SinceMs
	hasSameHealth := r.FirstCopy == old.FirstCopy && (r.Problem == "") == (old.Problem == "")
	hasSimilarLag := milliseconds(r.LagMs-old.LagMs).Abs() < recordInterval
	hasSimilarRoom := min(r.MessageBytesMax, old.MessageBytesMax) >= max(r.MessageBytesMax, old.MessageBytesMax)/8*7
	return isSamePair && hasSameHealth && hasSimilarLag && hasSimilarRoom && old.age(r.AtMs).Abs() < recordInterval
}

func readSetting[T any](v *meta.View, name string) (value T, found bool) {
	encoded, found := v.Setting(name)
	found = found && json.Unmarshal([]byte(encoded), &value) == nil
	return value, found
}

// writeSetting stores a value, unless v has it.
func (s *Service) writeSetting(ctx context.Context, v *meta.View, name string, value any) error {
	encoded, err := json.Marshal(value)
	old, _ := v.Setting(name)
	if err != nil || old == string(encoded) {
		return err
	}
	_, err = s.Meta.Propose(ctx, meta.SettingPut{Name: name, Value: string(encoded)})
	return err
}

func (s *Service) deleteSetting(ctx context.Context, v *meta.View, name string) error {
	if _, found := v.Setting(name); !found {
		return nil
	}
	_, err := s.Meta.Propose(ctx, meta.SettingDelete{Name: name})
	return err
}

func storedRecords(v *meta.View, prefix string) (all []record) {
	for setting := range v.SettingsWith(prefix) {
		var r record
		if json.Unmarshal([]byte(setting.Value), &r) == nil {
			all = append(all, r)
		}
	}
	return all
}

// recordsOf returns the records of the pairings that still exist.
func recordsOf(v *meta.View, st state, prefix string) []record {
	if st.Role == meta.SiteStandby {
		return nil
	}
	return slices.DeleteFunc(storedRecords(v, prefix), func(r record) bool {
		return r.SinceMs != st.SinceMs || hasUnpaired(v, r.Cluster, r.Pairing)
	})
}

// servingRecordsOf returns the clusters that were seen serving a moment ago.
func servingRecordsOf(v *meta.View, st state, nowMs int64) []record {
	return slices.DeleteFunc(recordsOf(v, st, servingPrefix), func(r record) bool { return r.age(nowMs) > recordLifetime })
}

// store writes a record that was true while this cluster had the View v.
func (s *Service) store(ctx context.Context, v *meta.View, prefix string, r record) error {
	r.AtMs, r.SinceMs = s.NowMs(), stateOf(v).SinceMs
	old, found := readSetting[record](v, prefix+r.Cluster)
	if found && r.repeats(old) {
		return nil
	}
	all := storedRecords(v, prefix)
	if !found && len(all) >= recordsMax {
		oldest := slices.MinFunc(all, func(a, b record) int { return cmp.Compare(a.AtMs, b.AtMs) })
		if err := s.deleteSetting(ctx, v, prefix+oldest.Cluster); err != nil {
			return err
		}
	}
	return s.writeSetting(ctx, v, prefix+r.Cluster, r)
}

// storeReport stores the report in a request, if it has one.
func (s *Service) storeReport(ctx context.Context, q *request, v *meta.View) error {
	if q.Report == nil || q.Cluster == v.ClusterID() || v.Site().Role == meta.SiteStandby {
		return nil
	}
	r := record{report: *q.Report, Cluster: q.Cluster, Pairing: q.Pairing}
	if r.Serves {
		return s.store(ctx, v, servingPrefix, r)
	}
	if err := s.deleteSetting(ctx, v, servingPrefix+q.Cluster); err != nil {
		return err
	}
	return s.store(ctx, v, standbyPrefix, r)
}
