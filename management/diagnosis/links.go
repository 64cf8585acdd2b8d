package diagnosis

import (
	"cmp"
	"context"
	"slices"
	"time"

	"warren/management/api"
	"warren/management/link"
	"warren/management/role"
)

const (
	// linkGracePeriod is how long a link may be down or blocked without a warning. It covers a failover,
	// and the restart of a peer.
	linkGracePeriod = 30 * time.Second
	// confirmGracePeriod is how long a message may stay unconfirmed without a warning, if the destination
	// does not report that it is blocked.
	confirmGracePeriod = time.Minute
)

// Links lists the links of the cluster. See api.Links.
type Links interface {
	List(ctx context.Context) ([]api.LinkStatus, error)
}

func (d *Doctor) listLinks(ctx context.Context) []api.LinkStatus {
	if d.Links == nil {
		return nil
	}
	links, _ := d.Links.List(ctx) // after a timeout, the result holds the links of the nodes that responded
	return links
}

// visibleLinks returns the links that an operator sees in one vhost, or in all if vhost is empty. It runs on
// the request's goroutine, because a role.Visibility is not safe for concurrent use.
func visibleLinks(links []api.LinkStatus, v role.View, vhost string) []api.LinkStatus {
	return slices.DeleteFunc(links, func(l api.LinkStatus) bool {
		return vhost != "" && l.ID.VHost != vhost || !v.Visibility.Links(l.ID.VHost)
	})
}

func (s *State) linkFindings() (findings []Finding) {
	for i := range s.Links {
		if f, found := linkFinding(&s.Links[i], s.Now); found {
			findings = append(findings, f)
		}
	}
	return findings
}

// linkFinding returns at most one finding about a link. A link whose node does not respond has none, but
// makes the diagnosis incomplete.
func linkFinding(l *api.LinkStatus, now time.Time) (f Finding, found bool) {
	age := func(t time.Time) time.Duration { return now.Sub(cmp.Or(t, now)) }
	running, oldest := l.State == api.LinkRunning, age(l.Progress.Oldest)
	switch {
	case !running && l.Since.IsZero() && l.Reason != "" && l.State != api.LinkUnknown:
		return newLinkFinding(l, LinkDown, Warning, textLinkUnassigned, adviceLinkUnassigned, Values{}), true
	case !running && age(l.Since) >= linkGracePeriod && cmp.Or(l.Reason, l.LastError) == "":
		return newLinkFinding(l, LinkDown, Warning, textLinkStarting, adviceLinkDown, Values{"down_ms": age(l.Since).Milliseconds()}), true
	case !running && age(l.Since) >= linkGracePeriod:
		v := Values{"down_ms": age(l.Since).Milliseconds(), "reason": cmp.Or(l.Reason, l.LastError)}
		return newLinkFinding(l, LinkDown, Warning, textLinkDown, adviceLinkDown, v), true
	case running && l.Progress.Blocked != "" && (l.Progress.Oldest.IsZero() || oldest >= linkGracePeriod):
		return newLinkFinding(l, LinkBlocked, Warning, textLinkBlocked, adviceLinkBlocked, Values{"reason": l.Progress.Blocked}), true
	case running && oldest >= confirmGracePeriod:
		return newLinkFinding(l, LinkStalled, Warning, textLinkStalled, adviceLinkStalled, Values{"oldest_ms": oldest.Milliseconds()}), true
	case !l.FailingSince.IsZero() && l.LastErrorAt.Sub(l.FailingSince) >= linkGracePeriod && age(l.LastErrorAt) < linkGracePeriod: // it connects, and fails again
		return newLinkFinding(l, LinkDown, Warning, textLinkDown, adviceLinkDown, Values{"down_ms": age(l.FailingSince).Milliseconds(), "reason": l.LastError}), true
	case l.LastError != "" && age(l.LastErrorAt) < linkGracePeriod:
		return newLinkFinding(l, LinkFailed, Notice, textLinkFailed, adviceLinkFailed, Values{"reason": l.LastError}), true
	}
	return Finding{}, false
}

func newLinkFinding(l *api.LinkStatus, kind Kind, level Level, template, advice string, v Values) Finding {
	name, command := l.ID.Name, "warren migrate status"
	switch {
	case link.IsShovel(l):
		command = ctlCommand("shovel_status")
	case link.IsFederation(l):
		name, command = name+" ("+cmp.Or(l.Fields["upstream"], l.ID.Upstream)+")", ctlCommand("federation_status")
	}
	if kind == LinkStalled {
		command = cmp.Or(restartCommand(l), command)
	}
	v["link"] = name
	return Finding{Kind: kind, Level: level, VHost: l.ID.VHost, ObjectType: "link", Object: name, Phrase: newPhrase(template, v)}.withAdvice(advice, command)
}

// restartCommand returns the command that makes a link reconnect, or "" for a link of a migration.
func restartCommand(l *api.LinkStatus) string {
	switch {
	case link.IsShovel(l):
		return Name{l.ID.VHost, l.ID.Name}.command("restart_shovel")
	case link.IsFederation(l):
		return ctlCommand("restart_federation_link", link.Handle(l.ID))
	}
	return ""
}
