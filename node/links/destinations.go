package links

import (
	"cmp"

	"warren/bridge/dial"
	"warren/management/flowmap"
)

// Publishers returns the links that publish to a vhost by their definitions, whether or not they are running.
func (m *Manager) Publishers(vhost string) (all []flowmap.Link) {
	for id, l := range m.linkSets.forView(m.cfg.Metadata.View()).links {
		if to := l.Destination; to.VHost == vhost {
			all = append(all, flowmap.Link{Name: describeLink(id), User: cmp.Or(l.User, dial.UnrestrictedUser), Queue: to.Queue, Exchange: to.Exchange})
		}
	}
	return all
}
