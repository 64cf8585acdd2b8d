package standby

import (
	"errors"
	"strings"
	"testing"
)

func TestLearnedURLKeepsTLSAndTheLogin(t *testing.T) {
	got := learnedURL([]string{"http://a:b@localhost", "https://u:p@east1/mq?cacertfile=ca.pem"}, "east2:15671")
	if want := "https://u:p@east2:15671?cacertfile=ca.pem"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestTunnelOnLoopbackAllowsNoPlainHTTPElsewhere(t *testing.T) {
	s := &Service{}
	s.CheckURL = func(url string, allowHTTP bool) error {
		if !allowHTTP && !strings.Contains(url, "localhost") {
			return errors.New("unencrypted")
		}
		return nil
	}
	for given, allowed := range map[string]bool{"http://localhost": false, "http://east1": true} {
		if err := s.checkLearned([]string{given}, "http://east2"); (err == nil) != allowed {
			t.Errorf("after %s: %v", given, err)
		}
	}
}

func TestNodesBehindALoadBalancerNeedNoAddresses(t *testing.T) {
	book := addressBook{Nodes: []primaryNode{{ID: "1", Name: "a"}, {ID: "2", Name: "b", Problem: "timeout"}, {ID: "3", Name: "c", Problem: "timeout"}}}
	book.noteGiven("https://east", &peerSite{Node: "1"})
	book.noteGiven("https://east", &peerSite{Node: "2", Cluster: "another"})
	if got := book.unreachable(); len(got) != 2 {
		t.Errorf("with one node behind the URL: %q", got)
	}
	book.noteGiven("https://east", &peerSite{Node: "2"})
	if got := book.unreachable(); len(got) != 0 {
		t.Errorf("with two nodes behind the URL: %q", got)
	}
}

func TestTunnelOnLoopbackAllowsNoUnverifiedTLSElsewhere(t *testing.T) {
	for _, tt := range []struct{ given, address, want string }{
		{"https://localhost?verify=verify_none&depth=2", "east2:1", "https://east2:1?depth=2&verify=verify_peer"},
		{"https://[::1]:1", "east2:1", "https://east2:1?verify=verify_peer"}, // the configuration may skip it too
		{"https://localhost?verify=verify_none", "127.0.0.1:1", "https://127.0.0.1:1?verify=verify_none"},
		{"https://east1?verify=verify_none", "east2:1", "https://east2:1?verify=verify_none"},
	} {
		got := learnedURL([]string{tt.given}, tt.address)
		if got != tt.want {
			t.Errorf("%+v: got %s", tt, got)
		}
	}
}
