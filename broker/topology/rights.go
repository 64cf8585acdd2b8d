package topology

import "warren/fsm/meta"

// Rights tells what a user may do with an exchange or a queue of a name, and by which pattern:
// configure, write and read it, and write-key and read-key if the user has topic permissions
// for the exchange. It tells nothing of who has no access to the vhost.
func (*Operator) Rights(v *meta.View, user, vhost, name, key string, tell func(does, pattern string, granted bool)) {
	p := v.Permission(user, vhost)
	if p == nil {
		return
	}
	add := func(does, text string, p *pattern, to string) { tell(does, text, p.matches(to)) }
	shown := name
	if name == "" {
		shown = "amq.default" // what permissions call it
	}
	add("configure", p.Configure, newPattern(p.Configure), shown)
	add("write", p.Write, newPattern(p.Write), shown)
	add("read", p.Read, newPattern(p.Read), shown)
	if topic := v.TopicPermission(user, vhost, name); topic != nil {
		a := Access{user: user, vhost: vhost}
		add("write-key", topic.Write, newPattern(a.expand(topic.Write)), key)
		add("read-key", topic.Read, newPattern(a.expand(topic.Read)), key)
	}
}
