package standby

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"net/url"
	"slices"
	"strings"
	"time"

	"warren/fsm/meta"
	"warren/mq"
)

const (
	// addressesSetting holds the addressBook. It is no part of the state, because a new revision ends a round.
	addressesSetting = "site/addresses"
	// addressCheckInterval is how often a standby tries the addresses of all the primary's nodes.
	addressCheckInterval = 30 * time.Second
	// balancerProbes is how many connections a standby opens to find out whether a URL leads to several nodes.
	balancerProbes = 8
)

// addressBook is what a standby has learned about the nodes of its primary.
type addressBook struct {
	Pairing uint64 // with SinceMs, that of the state for which the book is valid
	SinceMs int64
	Cluster string
	Nodes   []primaryNode
}

type primaryNode struct {
	ID       mq.NodeID
	Name     string
	Address  string `json:",omitempty"` // its own host and port
	Via      string `json:",omitempty"` // a given URL that has led to it, without credentials
	Verified bool   `json:",omitempty"` // the primary has answered at Address
	Down     bool   `json:",omitempty"`
	Problem  string `json:",omitempty"` // why Address is unusable
}

func (n primaryNode) isLearned() bool { return n.Via == "" && n.Address != "" }

func addressBookOf(v *meta.View, st state) addressBook {
	book, _ := readSetting[addressBook](v, addressesSetting)
	if book.Pairing != st.Pairing || book.SinceMs != st.SinceMs || len(st.URLs) == 0 {
		return addressBook{Pairing: st.Pairing, SinceMs: st.SinceMs}
	}
	return book
}

// templateOf returns the given URL whose scheme, login and options the learned ones have. It prefers TLS.
func templateOf(given []string) string {
	i := slices.IndexFunc(given, func(url string) bool { return strings.HasPrefix(strings.ToLower(url), "https:") })
	return given[max(i, 0)]
}

// learnedURL takes only the host and the port from the other cluster.
func learnedURL(given []string, address string) string {
	template, err := url.Parse(templateOf(given))
	if err != nil {
		return ""
	}
	learned := &url.URL{Scheme: template.Scheme, User: template.User, Host: address, RawQuery: template.RawQuery}
	// A URL on loopback may skip the verification because a tunnel protects it. Other hosts are outside that tunnel.
	if learned.Scheme == "https" && isLoopback(template) && !isLoopback(learned) {
		learned.RawQuery = withVerification(learned.RawQuery)
	}
	return learned.String()
}

func isLoopback(u *url.URL) bool {
	ip, _ := netip.ParseAddr(u.Hostname())
	return ip.IsLoopback() || strings.EqualFold(u.Hostname(), "localhost")
}

func withVerification(query string) string {
	others := slices.DeleteFunc(strings.Split(query, "&"), func(pair string) bool { return pair == "" || strings.HasPrefix(pair, "verify=") })
	return strings.Join(append(others, "verify=verify_peer"), "&")
}

// checkLearned allows plain HTTP across a network only if the given URLs already use it.
func (s *Service) checkLearned(given []string, url string) error {
	allowHTTP := s.CheckURL(templateOf(given), false) != nil && s.CheckURL(templateOf(given), true) == nil
	return s.CheckURL(url, allowHTTP)
}

// setMembers replaces the nodes, and reports whether a running one needs a check. A node that is down keeps its address.
func (b *addressBook) setMembers(members []Member) (mustCheck bool) {
	known := b.Nodes
	b.Nodes = nil
	for _, m := range members {
		n := primaryNode{ID: m.ID, Down: true}
		if i := slices.IndexFunc(known, func(n primaryNode) bool { return n.ID == m.ID }); i >= 0 {
			n = known[i]
		}
		switch {
		case m.Down:
			n.Problem = ""
		case n.Address != m.Address:
			n.Address, n.Verified, mustCheck = m.Address, false, true
		case n.Down:
			mustCheck = true
		}
		n.Name, n.Down = m.Name, m.Down
		b.Nodes = append(b.Nodes, n)
	}
	return mustCheck
}

// noteGiven records the node that has answered at a given URL.
func (b *addressBook) noteGiven(url string, site *peerSite) {
	for i := range b.Nodes {
		n := &b.Nodes[i]
		if site.Cluster == b.Cluster && site.Node == n.ID {
			n.Via, n.Problem = withoutCredentials(url), ""
		}
	}
}

// hasBalancer reports whether a given URL leads to several nodes. A node's replacement has its name, and does not count.
func (b *addressBook) hasBalancer() bool {
	return slices.ContainsFunc(b.Nodes, func(a primaryNode) bool {
		return a.Via != "" && slices.ContainsFunc(b.Nodes, func(n primaryNode) bool { return n.Via == a.Via && n.Name != a.Name })
	})
}

// unreachable describes the running nodes to which no URL leads. Behind a load balancer, they need none.
func (b *addressBook) unreachable() (texts []string) {
	if b.hasBalancer() {
		return nil
	}
	for _, n := range b.Nodes {
		if n.Problem != "" {
			texts = append(texts, fmt.Sprintf("%s (%s)", n.Name, n.Problem))
		}
	}
	return texts
}

// checkAddresses finds out which nodes the given URLs lead to, and tries the addresses of the others.
func (s *Service) checkAddresses(ctx context.Context, b *addressBook, given []string) {
	if !slices.ContainsFunc(b.Nodes, func(n primaryNode) bool { return n.Via == "" }) {
		return
	}
	s.probeGiven(ctx, b, given)
	var others []*primaryNode
	for i, n := range b.Nodes {
		if n.Via == "" && !n.Down {
			others = append(others, &b.Nodes[i])
		}
	}
	_ = inParallel(ctx, others, func(ctx context.Context, n *primaryNode) error {
		if err := s.probeLearned(ctx, b.Cluster, given, n.Address); err != nil {
			n.Problem = plainText(textOf(err))
		} else {
			n.Problem, n.Verified = "", true
		}
		return nil
	})
	ctx, cancel := context.WithTimeout(ctx, answerTimeout)
	defer cancel()
	for i := 0; i < balancerProbes && len(b.unreachable()) > 0 && ctx.Err() == nil; i++ {
		s.probeGiven(ctx, b, given)
	}
}

func (s *Service) probeGiven(ctx context.Context, b *addressBook, given []string) {
	type answer struct {
		url  string
		site peerSite
	}
	answers := make(chan answer, len(given))
	for _, url := range given {
		go func() {
			_, site, _ := s.callAny(ctx, []string{url}, request{Op: opHello}, answerTimeout) // an empty site names no node
			answers <- answer{url, site}
		}()
	}
	for range given {
		a := <-answers
		b.noteGiven(a.url, &a.site)
	}
}

func (s *Service) probeLearned(ctx context.Context, cluster string, given []string, address string) error {
	if address == "" {
		return errors.New("it has no such management listener for other machines")
	}
	url := learnedURL(given, address)
	if err := s.checkLearned(given, url); err != nil {
		return err
	}
	_, _, err := s.callAny(ctx, []string{url}, request{Op: opHello, Recipient: cluster}, helloTimeout)
	return err
}
