package topology

import (
	"regexp"
	"strings"

	"warren/fsm/meta"
	"warren/mq"
)

// maxTopicGrants bounds the exchanges whose topic permissions an Access keeps
// compiled; beyond it all are dropped and compiled again when needed.
const maxTopicGrants = 512

// topicGrant is a compiled topic permission, good as long as the record is
// the same.
type topicGrant struct {
	permission  *meta.TopicPermission
	write, read *pattern
}

// AllowTopic refuses to publish with a routing key to a topic exchange
// ("write"), or to bind with one ("read"), as of a View. Without a topic
// permission for the exchange every key is allowed (RabbitMQ, "Access
// Control": topic authorisation comes on top of the other).
func (a *Access) AllowTopic(v *meta.View, permission, exchange, key string) error {
	why := ""
	if backend := a.backend.Load(); a.all {
		return nil
	} else if backend != nil {
		why = backend.check(accessQuery{permission, "topic", exchange, key}, a.vhost)
	} else if rec := v.TopicPermission(a.user, a.vhost, exchange); rec != nil {
		g := a.topicGrant(exchange, rec)
		p := g.write
		if permission == "read" {
			p = g.read
		}
		if !p.matches(key) {
			why = p.denialReason(permission+" with a routing key", key)
		}
	}
	if why == "" {
		return nil
	}
	return mq.Errorf(mq.AccessRefused, "%s access to topic '%s' in exchange '%s' in vhost '%s' refused for user '%s'",
		permission, key, exchange, a.vhost, a.user).Because("%s", why).About(exchange)
}

func (a *Access) topicGrant(exchange string, rec *meta.TopicPermission) *topicGrant {
	a.mu.Lock()
	defer a.mu.Unlock()
	if g := a.topics[exchange]; g != nil && g.permission == rec {
		return g
	}
	if len(a.topics) >= maxTopicGrants || a.topics == nil {
		a.topics = map[string]*topicGrant{}
	}
	g := &topicGrant{rec, newPattern(a.expand(rec.Write)), newPattern(a.expand(rec.Read))}
	a.topics[exchange] = g
	return g
}

// expand puts the connection's user and vhost in the place of their names in
// braces. They stand for themselves, whatever a regular expression would make
// of them.
func (a *Access) expand(pattern string) string {
	if !strings.Contains(pattern, "{") {
		return pattern
	}
	return strings.NewReplacer("{username}", regexp.QuoteMeta(a.user), "{vhost}", regexp.QuoteMeta(a.vhost)).Replace(pattern)
}
