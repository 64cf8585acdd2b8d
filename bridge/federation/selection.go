package federation

import (
	"cmp"
	"fmt"
	"slices"

	"warren/fsm/meta"
	"warren/mq/queuearg"
)

// allUpstreams is the name of the implicit set that contains every upstream.
const allUpstreams = "all"

// selector finds the upstreams that the policies of one vhost select.
type selector struct {
	view      *meta.View
	upstreams []upstream
	byPolicy  map[*meta.Policy][]upstream
}

// newSelector returns the selector of a vhost. It omits a parameter that this version cannot read.
func newSelector(v *meta.View, parameters []*meta.Parameter) *selector {
	s := &selector{view: v, byPolicy: map[*meta.Policy][]upstream{}}
	for _, p := range parameters {
		if u, err := parseUpstream(p.VHost, p.Name, p.Value); err == nil {
			u.user = p.User
			s.upstreams = append(s.upstreams, u)
		}
	}
	return s
}

// forPolicy returns the upstreams that a policy selects. p may be nil.
func (s *selector) forPolicy(p *meta.Policy) []upstream {
	if p == nil {
		return nil
	}
	selected, known := s.byPolicy[p]
	if !known {
		selected = s.evaluatePolicy(p)
		s.byPolicy[p] = selected
	}
	return selected
}

func (s *selector) evaluatePolicy(p *meta.Policy) []upstream {
	if name, ok := p.Definition.String(queuearg.Upstream); ok {
		return s.upstreamsNamed(name)
	}
	if name, ok := p.Definition.String(queuearg.UpstreamSet); ok {
		if name == allUpstreams {
			return s.upstreams
		}
		return s.upstreamsInSet(s.view.Parameter(p.VHost, SetComponent, name))
	}
	if text, ok := p.Definition.String(queuearg.UpstreamPattern); ok {
		if pattern, err := meta.CompilePattern(text); err == nil {
			return s.upstreamsMatching(pattern.MatchString)
		}
	}
	return nil
}

func (s *selector) upstreamsNamed(name string) []upstream {
	return s.upstreamsMatching(func(other string) bool { return other == name })
}

func (s *selector) upstreamsMatching(match func(name string) bool) []upstream {
	return slices.DeleteFunc(slices.Clone(s.upstreams), func(u upstream) bool { return !match(u.name) })
}

// upstreamsInSet returns the existing upstreams of a set. set may be nil.
//
// The user who defined the set chooses its exchanges and queues, so that user's permissions apply if they are
// restricted. A link runs as one user, so it refuses to connect if a different restricted user defined the
// upstream.
func (s *selector) upstreamsInSet(set *meta.Parameter) (selected []upstream) {
	if set == nil {
		return nil
	}
	members, _ := parseSet(set.Value)
	for _, member := range members {
		for _, u := range s.upstreamsNamed(member.upstream) {
			u, _ = u.withOverrides(member.settings) // parseSet has checked it
			if set.User != "" && u.user != "" && set.User != u.user {
				u.configErr = fmt.Errorf("the user '%s' has set the upstream, and '%s' the set '%s': one of them, or an administrator, must set both", u.user, set.User, set.Name)
			}
			u.user = cmp.Or(set.User, u.user)
			u.sourceJSON += fmt.Sprint(u.configErr) // makes the link restart when the refusal changes
			selected = append(selected, u)
		}
	}
	return selected
}
