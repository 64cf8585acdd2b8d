package standby

import (
	"context"
	"net/url"
	"slices"

	"warren/fsm/meta"
	"warren/mq"
)

// MemberQuery selects the optional fields of a Member.
type MemberQuery struct {
	URL   string // without credentials; Member.Address serves its scheme, and is on loopback only if this is
	InUse bool
}

// Member describes a node to the other cluster.
type Member struct {
	ID        mq.NodeID
	Name      string
	Down      bool     `json:",omitempty"` // it did not respond, so the fields below are empty
	Address   string   `json:",omitempty"` // the host and the port of its management listener
	Refusal   string   `json:",omitempty"` // why it would refuse clients on a primary
	Alarm     bool     `json:",omitempty"`
	Listeners []string `json:",omitempty"` // their protocols
	InUse     []string `json:",omitempty"` // those of Listeners that have clients
}

// describeMembers returns all members in a fixed order.
func (s *Service) describeMembers(ctx context.Context, v *meta.View, q MemberQuery) (all []Member) {
	running := s.Members(ctx, q)
	for _, n := range v.Nodes() {
		m, responded := running[n.ID]
		m.ID, m.Name, m.Down = n.ID, n.Name, !responded
		all = append(all, m)
	}
	return all
}

// ownAddresses returns the URLs by which a partner can name this cluster to its operators.
func (s *Service) ownAddresses(ctx context.Context, v *meta.View, p partner) (urls []string) {
	like, err := url.Parse(withoutCredentials(templateOf(p.URLs)))
	if err != nil {
		return nil
	}
	for _, m := range s.describeMembers(ctx, v, MemberQuery{URL: like.String()}) {
		if m.Address != "" {
			urls = append(urls, like.Scheme+"://"+m.Address)
		}
	}
	slices.Sort(urls)
	return urls
}

func (s *Service) countLeaderless(v *meta.View) (count int) {
	for _, g := range groupsOf(v) {
		if _, ok := s.Peers.ActiveLeader(g); !ok {
			count++
		}
	}
	return count
}
