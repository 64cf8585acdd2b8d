package site

import (
	"context"
	"net/url"
	"slices"
	"strings"
	"time"

	"warren/broker/standby"
	"warren/cluster/rpc"
	"warren/internal/remote"
	"warren/mq"
	"warren/node/peers"
)

// memberTimeout is how long other nodes have to describe themselves.
const memberTimeout = 2 * time.Second

var memberCall = remote.JSON[standby.MemberQuery, standby.Member](peers.SiteMember)

// HandlePeers registers the handler for other nodes' requests.
func (s *Site) HandlePeers() {
	memberCall.Handle(s.cfg.Peers, func(_ context.Context, _ string, q standby.MemberQuery) (standby.Member, error) {
		return s.describeNode(q), nil
	})
}

// members implements standby.Node.Members.
func (s *Site) members(ctx context.Context, q standby.MemberQuery) map[mq.NodeID]standby.Member {
	ctx, cancel := context.WithTimeout(ctx, memberTimeout)
	defer cancel()
	all := map[mq.NodeID]standby.Member{s.cfg.ID: s.describeNode(q)}
	peers.CallAll(s.cfg.Peers, func(peer string) (standby.Member, error) {
		return memberCall.Send(ctx, rpc.To(s.cfg.Peers, peer), q)
	}, func(peer string, m standby.Member, err error) {
		if err == nil {
			all[mq.NodeID(peer)] = m
		}
	})
	return all
}

func (s *Site) describeNode(q standby.MemberQuery) standby.Member {
	m, listeners := standby.Member{Alarm: s.cfg.HasAlarm()}, s.cfg.Listeners()
	if like, err := url.Parse(q.URL); err == nil {
		m.Address, _ = managementAddress(listeners, like)
	}
	if err := s.cfg.Refusal(); err != nil {
		m.Refusal = err.Error()
	}
	for _, l := range listeners {
		m.Listeners = append(m.Listeners, l.Protocol)
	}
	if !q.InUse {
		return m
	}
	for _, c := range s.cfg.Connections() {
		name := listenerName(c.Protocol, c.TLS != nil)
		isLocalLink := c.Port == 0
		if !isLocalLink && slices.Contains(m.Listeners, name) && !slices.Contains(m.InUse, name) {
			m.InUse = append(m.InUse, name)
		}
	}
	slices.Sort(m.InUse)
	return m
}

// listenerName converts a connection's protocol, such as "Web STOMP 1.2", to that of its listener. The port would
// not do, because with the PROXY protocol it is that of the load balancer.
func listenerName(protocol string, secure bool) string {
	protocol, isWeb := strings.CutPrefix(strings.ToLower(protocol), "web ")
	name, _, _ := strings.Cut(protocol, " ")
	switch {
	case isWeb && secure:
		return "https/web-" + name
	case isWeb:
		return "http/web-" + name
	case secure:
		return name + "/ssl"
	}
	return name
}
