package topology

import "warren/fsm/meta"

// Rights calls report for each permission of a user on the named exchange or queue, with the deciding
// pattern: configure, write and read, plus write-key and read-key if the user has topic permissions for the
// exchange. It reports nothing for a user without access to the vhost.
func (*Operator) Rights(v *meta.View, user, vhost, name, key string, report func(permission, pattern string, granted bool)) {
	p := v.Permission(user, vhost)
	if p == nil {
		return
	}
	reportMatch := func(permission, text string, p *pattern, subject string) {
		report(permission, text, p.matches(subject))
	}
	resource := name
	if name == "" {
		resource = "amq.default" // the default exchange's name in permissions
	}
	reportMatch("configure", p.Configure, newPattern(p.Configure), resource)
	reportMatch("write", p.Write, newPattern(p.Write), resource)
	reportMatch("read", p.Read, newPattern(p.Read), resource)
	if topic := v.TopicPermission(user, vhost, name); topic != nil {
		a := Access{user: user, vhost: vhost}
		reportMatch("write-key", topic.Write, newPattern(a.expandVariables(topic.Write)), key)
		reportMatch("read-key", topic.Read, newPattern(a.expandVariables(topic.Read)), key)
	}
}
