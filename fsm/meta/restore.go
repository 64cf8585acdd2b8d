package meta

import (
	"slices"
	"strconv"
	"strings"

	"warren/fsm/dependency"
	"warren/internal/fields"
	"warren/mq"
)

// After a stop of all nodes, the disks may have been restored from different instants. This file has the records
// with which broker/metadata/restart checks that.
const (
	skipsSetting    = "restore/skips"
	mismatchSetting = "restore/mismatch"
	needPrefix      = "restore/need/"

	// skipLength exceeds the number of entries that restored metadata can lack.
	skipLength = 1 << 20
	skipsKept  = 16
)

// Skip raises the index, and a standby's revision, above all that a lost end of the log may have used. Queue groups
// can still know those as queue IDs, incarnations, attempts and rounds. It is safe at any time, because these
// numbers only need to increase.
type Skip struct {
	// The highest index and round that a queue group has reported. They matter if the lost entries had a Skip too.
	Known, KnownRound uint64
}

func (Skip) code() opcode { return opSkip }

func (o Skip) layout(c *fields.Codec) Op {
	c.Uint(&o.Known, &o.KnownRound)
	return o
}

// skipped is the record of a Skip.
type skipped struct {
	before, after uint64 // no index between these was used
	revision      uint64 // of a standby before the Skip, and otherwise 0
	nextRevision  uint64 // of a standby after it
}

func skipsOf(settings tree[*Setting]) (all []skipped) {
	if setting := findRecord(settings, []byte(skipsSetting)); setting != nil {
		for p := fields.Read([]byte(setting.Value)); p.More(); {
			all = append(all, skipped{before: p.Uint(), after: p.Uint(), revision: p.Uint(), nextRevision: p.Uint()})
		}
	}
	return all
}

func (s *State) skip(op Skip) Result {
	site := s.site()
	record := skipped{before: s.index, after: max(s.index, op.Known) + skipLength}
	site.IndexOffset += record.after - s.index
	if s.hasOneOp { // otherwise the others may have used the entry's own index
		record.before = s.previousIndex
	}
	s.index = record.after
	if site.Role == SiteStandby {
		record.revision = site.Revision
		site.Revision = max(site.Revision, op.KnownRound) + skipLength
		record.nextRevision = site.Revision
	}
	all := append(skipsOf(s.settings.tree), record)
	var b []byte
	for _, x := range all[max(0, len(all)-skipsKept):] {
		for _, n := range [...]uint64{x.before, x.after, x.revision, x.nextRevision} {
			b = fields.AppendUint(b, n)
		}
	}
	s.settingPut(SettingPut{Name: skipsSetting, Value: string(b)})
	return s.settingPut(SettingPut{Name: siteSetting, Value: site.encode()})
}

// SkippedIndex reports whether an index can only be that of a lost entry.
func (v *View) SkippedIndex(index uint64) bool {
	return slices.ContainsFunc(skipsOf(v.settings), func(x skipped) bool { return x.before < index && index < x.after })
}

// SkippedRound reports whether only a lost entry can have begun a standby's round.
func (v *View) SkippedRound(round uint64) bool {
	return slices.ContainsFunc(skipsOf(v.settings), func(x skipped) bool {
		return x.revision < round && round < x.nextRevision
	})
}

// IsRecoverySetting reports whether a setting is one of MarkRecovered.
func IsRecoverySetting(name string) bool { return strings.HasPrefix(name, recoveredPrefix) }

// LastRecovery returns the highest term of MarkRecovered, or 0.
func (v *View) LastRecovery() (term uint64) {
	for s := range valuesOf(&v.settings, []byte(recoveredPrefix)) {
		n, _ := strconv.ParseUint(strings.TrimPrefix(s.Name, recoveredPrefix), 10, 64)
		term = max(term, n)
	}
	return term
}

// RecordNeeds returns the operations that record entries of queue groups on which the metadata rely.
func (v *View) RecordNeeds(needs []dependency.Need) (ops []Op) {
	for _, n := range needs {
		set := dependency.Set{Recovery: v.LastRecovery(), Needs: []dependency.Need{n}}
		op := SettingPut{Name: needPrefix + strconv.FormatUint(uint64(n.Group), 10), Value: string(fields.Encode(nil, set.Layout))}
		if recorded, _ := v.Setting(op.Name); recorded != op.Value {
			ops = append(ops, op)
		}
	}
	return ops
}

// Needs returns what RecordNeeds has recorded since the last recovery.
func (v *View) Needs() dependency.Set {
	all := dependency.Set{Recovery: v.LastRecovery()}
	for s := range valuesOf(&v.settings, []byte(needPrefix)) {
		var set dependency.Set
		if fields.Decode([]byte(s.Value), set.Layout) == nil && set.Recovery == all.Recovery {
			all.Add(set.Needs...)
		}
	}
	return all
}

// RecordMismatch returns the operation that sets Mismatch, until a recovery later than lastRecovery or the next
// round of a standby.
func RecordMismatch(lastRecovery uint64, description string) Op {
	return SettingPut{Name: mismatchSetting, Value: string(fields.AppendString(fields.AppendUint(nil, lastRecovery), description))}
}

func (v *View) recordedMismatch() (lastRecovery uint64, description string) {
	value, _ := v.Setting(mismatchSetting)
	p := fields.Read([]byte(value))
	return p.Uint(), p.Text()
}

// Mismatch says which groups lack entries that others rely on. It is empty if none does.
func (v *View) Mismatch() string {
	lastRecovery, description := v.recordedMismatch()
	if description == "" || v.LastRecovery() > lastRecovery {
		return ""
	}
	return description
}

// AcceptMismatch returns the operation that ends the Mismatch as a disaster recovery. It may be repeated.
func (v *View) AcceptMismatch() Op {
	lastRecovery, _ := v.recordedMismatch()
	return MarkRecovered(lastRecovery + 1)
}

// MismatchError returns the refusal of a cluster that has a Mismatch, or nil.
func (v *View) MismatchError() *mq.Error {
	if v.Mismatch() == "" {
		return nil
	}
	return mq.Errorf(mq.ConnectionForced, "this cluster's disks were restored from instants that do not match: run warren ctl accept_restore")
}
