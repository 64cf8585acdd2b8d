package migration

import (
	"fmt"
	"regexp"
	"slices"

	"warren/management/api"
)

// scope is the part of RabbitMQ that a migration covers. The zero value covers everything.
//
// An excluded queue gets no link, but its definition is still imported. Otherwise this cluster would discard
// the messages and dead letters that are routed to it.
type scope struct {
	vhosts   []string // nil for all
	excluded []*regexp.Regexp
}

// scopeOf returns the scope of a source that checkSource has accepted.
func scopeOf(source api.MigrationSource) scope {
	s := scope{vhosts: source.VHosts}
	for _, pattern := range source.Exclude {
		s.excluded = append(s.excluded, compileExclusion(pattern))
	}
	return s
}

// compileExclusion returns an expression that matches the name that equals pattern and, if pattern is a regular
// expression, the names that it matches as a whole.
func compileExclusion(pattern string) *regexp.Regexp {
	literal := regexp.QuoteMeta(pattern)
	if _, err := regexp.Compile(pattern); err == nil {
		if re, err := regexp.Compile("^(?:" + literal + "|" + pattern + ")$"); err == nil {
			return re
		}
	}
	return regexp.MustCompile("^" + literal + "$") // cannot fail: the pattern came from JSON, so it is valid UTF-8
}

func (s scope) hasVHost(name string) bool {
	return len(s.vhosts) == 0 || slices.Contains(s.vhosts, name)
}

func (s scope) hasQueue(key objectKey) bool {
	return s.hasVHost(key.vhost) && !slices.ContainsFunc(s.excluded, func(re *regexp.Regexp) bool { return re.MatchString(key.name) })
}

// excludes reports whether a queue of one of the scope's vhosts is excluded.
func (s scope) excludes(key objectKey) bool { return s.hasVHost(key.vhost) && !s.hasQueue(key) }

// filter returns the definitions of the scope's vhosts, and those that belong to no vhost. It omits the users
// that have permissions only in other vhosts.
func (s scope) filter(inv inventory) inventory {
	if len(s.vhosts) == 0 {
		return inv
	}
	usesScope := map[string]bool{}
	for _, d := range inv.defs {
		if d.section.name == "permissions" {
			usesScope[d.text("user")] = usesScope[d.text("user")] || s.hasVHost(d.text("vhost"))
		}
	}
	inv.defs = slices.DeleteFunc(slices.Clone(inv.defs), func(d definition) bool {
		switch d.section.name {
		case "users":
			uses, hasPermissions := usesScope[d.text("name")]
			return hasPermissions && !uses
		case "vhosts":
			return !s.hasVHost(d.text("name"))
		}
		return d.section.name != "global_parameters" && !s.hasVHost(d.text("vhost"))
	})
	return inv
}

// describeOmitted describes the vhosts and queues that are outside the scope. copies has a suffix for the
// descriptions of some queues; see describeLocalCopies.
func (s scope) describeOmitted(vhosts []string, queues []remoteQueue, copies map[objectKey]string) (texts []string) {
	messages := map[string]int64{}
	for _, q := range queues {
		messages[q.VHost] += q.Messages
		switch {
		case !s.excludes(q.objectKey()):
		case q.Type == "stream":
			texts = append(texts, fmt.Sprintf("%s is an excluded stream%s", q.objectKey(), copies[q.objectKey()]))
		default:
			texts = append(texts, fmt.Sprintf("%s is excluded, and has %s%s", q.objectKey(), pluralize(q.Messages, "message"), copies[q.objectKey()]))
		}
	}
	for _, name := range vhosts {
		if !s.hasVHost(name) {
			texts = append(texts, fmt.Sprintf("vhost '%s' is not part of the migration: it may have clients, and its queues have %s", name, pluralize(messages[name], "message")))
		}
	}
	return texts
}

// checkScope rejects a vhost or an exclusion that selects nothing, which is probably mistyped.
func checkScope(source api.MigrationSource, vhosts []string, queues []remoteQueue) error {
	for _, name := range source.VHosts {
		if !slices.Contains(vhosts, name) {
			return api.Refused(api.ExitUsage, "RabbitMQ has no vhost '%s'; it has %s", name, quoteNames(vhosts))
		}
	}
	s := scopeOf(source)
	for i, re := range s.excluded {
		if !slices.ContainsFunc(queues, func(q remoteQueue) bool { return s.hasVHost(q.VHost) && re.MatchString(q.Name) }) {
			return api.Refused(api.ExitUsage, "the exclusion '%s' matches no queue: give a queue's name, or a regular expression for the whole name, such as 'tmp-.*'", source.Exclude[i])
		}
	}
	return nil
}
