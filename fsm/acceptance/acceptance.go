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
func (r *Record) IsInForce(v *meta.View, nowMs int64) bool {
	hasExpired := r.UntilMs != 0 && r.UntilMs <= nowMs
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
	for s := range v.SettingsWith(settingPrefix) {
		if r := Decode(s.Name, s.Value); r != nil {
			records = append(records, r)
		}
	}
	return records
}

// Decode returns the Record in a setting, or nil for any other setting.
func Decode(name, value string) *Record {
	var r Record
	if !IsSetting(name) || json.Unmarshal([]byte(value), &r) != nil {
		return nil
	}
	return &r
}
