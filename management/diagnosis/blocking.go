package diagnosis

import (
	"slices"

	"warren/fsm/meta"
	"warren/management/api"
	"warren/management/role"
)

// These warn before anything is blocked, as the alerts WarrenDiskNearlyFull and WarrenQuotaNearlyReached do.
const (
	// A disk is nearly full when less than 1/nearlyFullDivisor of the space for messages is left, and less than
	// nearlyFullBytes.
	nearlyFullDivisor, nearlyFullBytes = 4, 20 << 30
	nearQuotaPercent                   = 80
)

// Quota is the quota of a vhost that the operator may access.
type Quota struct {
	api.Quota
	HidesUse bool // the operator sees only some of the queues
}

// BlockCause returns why publishes to a queue wait, or "". The Doctor may be nil.
func (d *Doctor) BlockCause(q *meta.Queue) api.BlockCause {
	if d == nil || d.Storage == nil {
		return ""
	}
	return d.Storage.BlockCause(q)
}

// QuotaUse returns the bytes of each vhost with a quota, as far as the operator may know them. The Doctor may be nil.
func (d *Doctor) QuotaUse(v role.View) map[string]int64 {
	if d == nil || d.Storage == nil {
		return nil
	}

	used := map[string]int64{}
	for _, q := range d.Storage.Blocking().Quotas {
		if v.Visibility.Monitors() || seesTotals(v, q.VHost) {
			used[q.VHost] = q.UsedBytes
		}
	}
	return used
}

// addBlocking adds the blocked queues and the quotas that the operator sees in one vhost, or in all if vhost is empty.
func (s *State) addBlocking(v role.View, vhost string, b api.Blocking) {
	for _, id := range b.OnShortDisk {
		q := v.Unfiltered().QueueByID(id)
		if q == nil || !isInScope(v, vhost, q.VHost) {
			continue
		}
		if blocked := (api.QueueSpace{VHost: q.VHost, Name: q.Name, Kind: api.SpaceKindOf(q)}); seesQueue(v, blocked) {
			s.Blocked = append(s.Blocked, blocked)
		}
	}

	for _, q := range b.Quotas {
		if isInScope(v, vhost, q.VHost) {
			s.Quotas = append(s.Quotas, Quota{q, !seesTotals(v, q.VHost)})
		}
	}
}

// blockingFindings reports the queues and vhosts whose publishers wait for space, or soon will.
func (s *State) blockingFindings() (findings []Finding) {
	if s.Standby.IsPassive() { // it has no publishers
		return nil
	}

	for _, q := range s.Blocked {
		findings = append(findings, blockedFinding(q))
	}
	for _, q := range s.Quotas {
		findings = append(findings, s.quotaFindings(q)...)
	}
	return findings
}

func blockedFinding(q api.QueueSpace) Finding {
	name := Name{q.VHost, q.Name}
	f := queueFinding(name, QueueBlocked, Critical, textQueueBlocked, Values{})
	switch q.Kind {
	case api.SpaceStream:
		return f.withAdvice(adviceStreamBlocked, "")
	case api.SpaceDelayed:
		f.ObjectType, f.Phrase = "exchange", newPhrase(textDelaysBlocked, Values{"exchange": q.Name})
		return f.withAdvice(adviceDelaysBlocked, "")
	case api.SpaceInternal:
		f.ObjectType, f.Object = "vhost", q.VHost
		return f.withAdvice(adviceDiskAlarm, "")
	}
	return f.withAdvice(adviceQueueBlocked, name.command("purge_queue"))
}

func (s *State) quotaFindings(q Quota) []Finding {
	f := Finding{VHost: q.VHost, ObjectType: "vhost", Object: q.VHost}
	v := Values{"vhost": q.VHost, "limit_bytes": uint64(q.MaxBytes)}
	isNear := q.UsedBytes*100 >= q.MaxBytes*nearQuotaPercent
	switch {
	case q.Reached:
		f.Kind, f.Level, f.Phrase = QuotaReached, Critical, newPhrase(textQuotaReached, v)
	case isNear && !q.HidesUse:
		v["used_bytes"] = uint64(q.UsedBytes)
		f.Kind, f.Level, f.Phrase = QuotaNear, Warning, newPhrase(textQuotaNear, v)
	default:
		return nil
	}

	largest := slices.DeleteFunc(api.LargestQueues(s.Space), func(x api.QueueSpace) bool { return x.VHost != q.VHost })
	if len(largest) > 0 {
		v["largest_queues"] = listQueues(largest)
	}
	return []Finding{f.withAdvice(adviceQuota, "")}
}

// fillingDiskFindings reports a node that will soon block its largest queues, or does so.
func (s *State) fillingDiskFindings(m *api.Member, info *api.NodeInfo) []Finding {
	n := s.spaceOf(m.ID)
	if n == nil || info.DiskAlarm {
		return nil
	}

	d := n.Disk
	if d.RoomBytes() >= min(nearlyFullBytes, (d.RoomBytes()+d.StoredBytes)/nearlyFullDivisor) {
		return nil
	}
	outlook := outlookPhrase(d)
	f := nodeFinding(m, DiskFilling, Warning, outlook.Template, outlook.Values).withAdvice(adviceDiskFilling, "")
	return []Finding{s.namingLargest(f, m.ID)}
}
