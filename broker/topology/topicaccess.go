package topology

import (
	"regexp"
	"strings"

	"warren/fsm/meta"
	"warren/mq"
)

// maxTopicGrants limits the compiled topic permissions that an Access caches. A full cache is cleared.
const maxTopicGrants = 512

// topicGrant is a compiled topic permission. It is valid while the permission record is unchanged.
type topicGrant struct {
	permission  *meta.TopicPermission
	write, read *pattern
}

// AllowTopic checks permission to publish to ("write") or bind to ("read") a topic exchange with a routing
// key, as of a View. Without a topic permission for the exchange, every key is allowed (RabbitMQ, "Access
// Control": topic authorisation is an additional layer).
func (a *Access) AllowTopic(v *meta.View, permission, exchange, key string) error {
	reason := ""
	if backend := a.backend.Load(); a.unrestricted {
		return nil
	} else if backend != nil {
		reason = backend.check(accessQuery{permission, "topic", exchange, key}, a.vhost)
	} else if topicPermission := v.TopicPermission(a.user, a.vhost, exchange); topicPermission != nil {
		g := a.topicGrant(exchange, topicPermission)
		p := g.write
		if permission == "read" {
			p = g.read
		}
		if !p.matches(key) {
			reason = p.denialReason(permission+" with a routing key", key)
		}
	}
	if reason == "" {
		return nil
	}
	return mq.Errorf(mq.AccessRefused, "%s access to topic '%s' in exchange '%s' in vhost '%s' refused for user '%s'",
		permission, key, exchange, a.vhost, a.user).Because("%s", reason).About(exchange)
}

func (a *Access) topicGrant(exchange string, topicPermission *meta.TopicPermission) *topicGrant {
	a.mu.Lock()
	defer a.mu.Unlock()
	if g := a.topics[exchange]; g != nil && g.permission == topicPermission {
		return g
	}
	if len(a.topics) >= maxTopicGrants || a.topics == nil {
		a.topics = map[string]*topicGrant{}
	}
	g := &topicGrant{topicPermission, newPattern(a.expandVariables(topicPermission.Write)), newPattern(a.expandVariables(topicPermission.Read))}
	a.topics[exchange] = g
	return g
}

// expandVariables replaces {username}, {vhost} and {client_id} in a pattern with the connection's values, quoted as
// literals. A client chooses its id, and with the id "#" its own binding key would match the keys of all others. So
// for an id with a wildcard, {client_id} matches nothing.
func (a *Access) expandVariables(pattern string) string {
	if !strings.Contains(pattern, "{") {
		return pattern
	}
	clientID := "(?:" + regexp.QuoteMeta(a.clientID) + ")"
	if a.clientID == "" || strings.ContainsAny(a.clientID, "*#") {
		clientID = `(?:\b\B)`
	}
	return strings.NewReplacer("{username}", regexp.QuoteMeta(a.user), "{vhost}", regexp.QuoteMeta(a.vhost), "{client_id}", clientID).Replace(pattern)
}
