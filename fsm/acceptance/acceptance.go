// Package acceptance stores which findings of the diagnosis the operators have accepted.
//
// Each acceptance is a setting of the metadata. That needs no feature level: replicas store a setting without reading it,
// so they agree whatever their version. Standbys do not copy these settings, which older ones would refuse.
package acceptance

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"strings"
	"time"

	"warren/fsm/meta"
)

const settingPrefix = "accepted-finding:"

// Target selects findings.
type Target struct {
	Kind    string `json:"kind"`
	VHost   string `json:"vhost,omitempty"` // empty for all vhosts, and for the cluster and its nodes
	Object  string `json:"object,omitempty"`
	Pattern string `json:"pattern,omitempty"` // as in a policy; it replaces Object
}

// ID identifies the acceptance of a Target, so that a repetition replaces it. It reveals no name.
func (t Target) ID() string {
	sum := sha256.Sum256(fmt.Appendf(nil, "%q%q%q%q", t.Kind, t.VHost, t.Object, t.Pattern))
	return fmt.Sprintf("%x", sum[:8])
}

// Record is an acceptance. Its JSON is stored.
type Record struct {
	Target
	User    string `json:"user"`
	TimeMs  int64  `json:"time"`
	UntilMs int64  `json:"until,omitempty"` // 0 for good
	Note    string `json:"note,omitempty"`
	// VHostVersion keeps the Record from applying to a later vhost of the same name.
	VHostVersion uint64 `json:"vhost_version,omitempty"`
}

// IsInForce reports whether the Record has neither expired nor lost its vhost.
func (r *Record) IsInForce(v *meta.View, now time.Time) bool {
	hasExpired := r.UntilMs != 0 && r.UntilMs <= now.UnixMilli()
	hasVHost := r.VHost == "" || v.VHost(r.VHost) != nil && v.VHostVersion(r.VHost) == r.VHostVersion
	return hasVHost && !hasExpired
}

// Put returns the operation that stores the Record.
func (r *Record) Put() meta.Op {
	value, _ := json.Marshal(r) // cannot fail for strings and numbers
	return meta.SettingPut{Name: settingPrefix + r.ID(), Value: string(value)}
}

// Delete returns the operation that deletes the Record.
func (r *Record) Delete() meta.Op { return meta.SettingDelete{Name: settingPrefix + r.ID()} }

// IsSetting reports whether a setting holds a Record.
func IsSetting(name string) bool { return strings.HasPrefix(name, settingPrefix) }

// Stored returns all records, whether they are in force or not.
func Stored(v *meta.View) (records []*Record) {
	for s := range v.Settings() {
		if !IsSetting(s.Name) && s.Name > settingPrefix { // settings are sorted by name
			break
		}
		if r := decode(s.Name, s.Value); r != nil {
			records = append(records, r)
		}
	}
	return records
}

// decode returns nil for any other setting.
func decode(name, value string) *Record {
	var r Record
	if !IsSetting(name) || json.Unmarshal([]byte(value), &r) != nil {
		return nil
	}
	return &r
}

// AuditOf is like meta.View.AuditOf, but also describes the operations of this package.
func AuditOf(v *meta.View, op meta.Op, now time.Time) (a meta.Audit, isAudited bool) {
	switch op := op.(type) {
	case meta.SettingPut:
		if r := decode(op.Name, op.Value); r != nil {
			return r.audit("finding.accept"), true
		}
	case meta.SettingDelete:
		value, _ := v.Setting(op.Name)
		if r := decode(op.Name, value); r != nil {
			return r.audit("finding.withdraw"), r.IsInForce(v, now) // otherwise it is only cleared away
		}
	}
	return v.AuditOf(op)
}

func (r *Record) audit(action string) meta.Audit {
	var parts []string
	if r.Object != "" {
		parts = append(parts, fmt.Sprintf("object %q", r.Object))
	}
	if r.Pattern != "" {
		parts = append(parts, fmt.Sprintf("pattern %q", r.Pattern))
	}

	parts = append(parts, Term(r.UntilMs))
	if r.Note != "" {
		parts = append(parts, fmt.Sprintf("note %q", r.Note))
	}
	return meta.Audit{Action: action, VHost: r.VHost, Name: r.Kind, Detail: strings.Join(parts, ", ")}
}

// Term describes a Record.UntilMs.
func Term(untilMs int64) string {
	if untilMs == 0 {
		return "for good"
	}
	return "until " + time.UnixMilli(untilMs).UTC().Format(time.RFC3339)
}
