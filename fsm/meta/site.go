package meta

import (
	"cmp"
	"fmt"

	"warren/internal/fields"
	"warren/mq"
)

// SiteRole says whether a cluster serves clients. In every role but SitePrimary, the cluster is passive.
type SiteRole string

const (
	SitePrimary    SiteRole = "primary"
	SiteStandby    SiteRole = "standby"    // it follows a primary
	SitePromoting  SiteRole = "promoting"  // its groups are being activated
	SiteStopping   SiteRole = "stopping"   // a handover closes its clients and suspends its groups
	SiteStopped    SiteRole = "stopped"    // its standby takes the last round of a handover
	SiteSuperseded SiteRole = "superseded" // its standby was promoted
)

const (
	siteSetting        = "site"
	siteDetailsSetting = "site/details"
	siteStagedPrefix   = "site/staged/"
	siteGroupsSetting  = "site/groups"
)

// Site is the cluster's part in the replication between a primary and its standby.
type Site struct {
	Role     SiteRole
	Revision uint64 // counts the changes; 0 in a cluster that has always been a primary
	Round    uint64 // the last round that a standby has committed; 0 during its first copy
	// Fence is the index at which the cluster last began to follow or to be promoted. Older incarnations
	// have ended, and nothing that they have sent may take effect.
	Fence uint64

	IndexOffset uint64 // View.Index minus the index in the Raft log
}

func (s Site) encode() string {
	b := fields.AppendString(nil, string(s.Role))
	for _, n := range [...]uint64{s.Revision, s.Round, s.Fence, s.IndexOffset} {
		b = fields.AppendUint(b, n)
	}
	return string(b)
}

func siteOf(settings tree[*Setting]) Site {
	setting := findRecord(settings, []byte(siteSetting))
	if setting == nil {
		return Site{Role: SitePrimary}
	}
	p := fields.Read([]byte(setting.Value))
	return Site{Role: SiteRole(p.Text()), Revision: p.Uint(), Round: p.Uint(), Fence: p.Uint(), IndexOffset: p.Uint()}
}

func (s *State) site() Site { return siteOf(s.settings.tree) }

// Site returns the cluster's role and its progress.
func (v *View) Site() Site { return siteOf(v.settings) }

// SiteDetails returns the Details of the last SiteChange. They contain passwords.
func (v *View) SiteDetails() string {
	details, _ := v.Setting(siteDetailsSetting)
	return details
}

// IsPassive reports whether the cluster refuses clients and changes of its definitions.
func (v *View) IsPassive() bool { return v.Site().Role != SitePrimary || v.Mismatch() != "" }

// PassiveError returns why the cluster refuses clients, or nil.
func (v *View) PassiveError() *mq.Error { return cmp.Or(v.Site().Role.refusal(), v.MismatchError()) }

func (r SiteRole) refusal() *mq.Error {
	switch r {
	case SitePrimary:
		return nil
	case SiteStandby:
		return mq.Errorf(mq.ConnectionForced, "this cluster is a standby: use its primary")
	case SitePromoting:
		return mq.Errorf(mq.ConnectionForced, "this cluster is being promoted: try again")
	case SiteSuperseded:
		return mq.Errorf(mq.ConnectionForced, "this cluster was superseded by its promoted standby: use that cluster")
	}
	return mq.Errorf(mq.ConnectionForced, "this cluster is handing over to its standby: use that cluster")
}

// WantGroups returns the operation with which a standby asks for the groups that its primary has.
func WantGroups(ids []mq.GroupID) Op {
	var b []byte
	for _, id := range ids {
		b = fields.AppendUint(b, uint64(id))
	}
	return SettingPut{Name: siteGroupsSetting, Value: string(b)}
}

// MissingGroups returns the groups of WantGroups that do not exist yet.
func (v *View) MissingGroups() (ids []mq.GroupID) {
	wanted, _ := v.Setting(siteGroupsSetting)
	for p := fields.Read([]byte(wanted)); p.More(); {
		if id := mq.GroupID(p.Uint()); v.Group(id) == nil {
			ids = append(ids, id)
		}
	}
	return ids
}

// Both operations have no effect unless the Site has their Revision, so a late or
// repeated one is harmless. The result's Value is whether it had.
type (
	// SiteStage keeps one piece of the output of DefinitionChanges until the next SiteChange.
	SiteStage struct {
		Revision, Number uint64
		Piece            string
	}
	// SiteChange replaces the Site and raises its Revision.
	SiteChange struct {
		Revision uint64
		Role     SiteRole
		Round    uint64
		Details  string // not interpreted here
		// PrimaryIndex, if not 0, applies the staged definitions, which are those of a primary at that index.
		// The index of this state is raised to at least PrimaryIndex. The primary's queue IDs are therefore
		// valid here, and are never assigned again.
		PrimaryIndex uint64
	}
)

func (SiteStage) code() opcode  { return opSiteStage }
func (SiteChange) code() opcode { return opSiteChange }

func (o SiteStage) layout(c *fields.Codec) Op {
	c.Uint(&o.Revision, &o.Number)
	c.Text(&o.Piece)
	return o
}

func (o SiteChange) layout(c *fields.Codec) Op {
	c.Uint(&o.Revision)
	c.Text(&o.Role)
	c.Uint(&o.Round)
	c.Text(&o.Details)
	c.Uint(&o.PrimaryIndex)
	return o
}

func (s *State) siteStage(op SiteStage) Result {
	if op.Revision != s.site().Revision {
		return Result{Value: false}
	}
	s.settingPut(SettingPut{Name: fmt.Sprintf("%s%016x", siteStagedPrefix, op.Number), Value: op.Piece})
	return Result{Value: true}
}

func (s *State) siteChange(op SiteChange) Result {
	site := s.site()
	if op.Revision != site.Revision {
		return Result{Value: false}
	}
	var staged []byte
	for _, piece := range s.settings.list([]byte(siteStagedPrefix)) {
		staged = append(staged, piece.Value...)
		s.settings.delete([]byte(piece.Name))
	}
	if op.PrimaryIndex > s.index {
		site.IndexOffset += op.PrimaryIndex - s.index
		s.index = op.PrimaryIndex
	}
	if op.PrimaryIndex != 0 {
		_ = s.changeDefinitions(staged) // the proposer has checked them with WithDefinitions
	}
	// This deletes the transient queues. It also gives all nodes IDs that the other cluster has never used,
	// so the MQTT connections and open transactions of that cluster count as ended.
	if op.Role != site.Role && (op.Role == SiteStandby || op.Role == SitePromoting) {
		site.Fence = s.index
		for _, incarnation := range s.incarnations.list(nil) {
			s.endIncarnation(incarnation)
		}
	}
	if op.Role == SitePromoting {
		s.endCopiedBranch()
	}
	if op.Round != site.Round { // the first round after a start replaces all states
		s.settingDelete(SettingDelete{Name: mismatchSetting})
	}
	site.Role, site.Round = op.Role, op.Round
	site.Revision++
	s.settingPut(SettingPut{Name: siteSetting, Value: site.encode()})
	s.settingPut(SettingPut{Name: siteDetailsSetting, Value: op.Details})
	return Result{Value: true}
}

// checkPassive refuses an operation that could make the definitions of a passive cluster differ from those of
// its peer. The check is here, so that it also stops requests that were under way when the role changed.
func (s *State) checkPassive(op Op) *mq.Error {
	refusal := s.site().Role.refusal()
	if refusal == nil || s.isLocalOp(op) {
		return nil
	}
	return mq.Errorf(mq.PreconditionFailed, "%s", refusal.Text)
}

// isLocalOp reports whether op changes only what a standby does not copy.
func (s *State) isLocalOp(op Op) bool {
	switch op := op.(type) {
	case ClusterInit, IfUninitialized, NodePut, NodeRemove, IncarnationBegin, IncarnationEnd, GroupSet, StreamGroupAdd:
		return true
	case SiteChange, SiteStage, NameBranch, Skip, Release, Attribution, Unrecoverable:
		return true
	case SettingPut:
		return s.isLocalSetting(op.Name)
	case SettingDelete:
		return s.isLocalSetting(op.Name)
	case QueueDelete:
		q := s.queueByID(op.IfID)
		return q != nil && q.Owner != 0
	}
	return false
}
