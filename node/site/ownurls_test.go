package site

import (
	"strings"
	"testing"

	"warren/management/api"
)

func TestOwnURLsAreReachableFromThePrimary(t *testing.T) {
	nodes := []api.NodeInfo{{Listeners: []api.Listener{
		{Protocol: "http", Address: "127.0.0.1", Port: 15672},
		{Protocol: "https", Address: "::", Port: 15671},
		{Protocol: "clustering", Address: "west1", Port: 25672},
	}}}
	for primary, want := range map[string]string{
		"https://u:p@east/mq?cacertfile=ca.pem": "https://u:p@west1:15671?cacertfile=ca.pem",
		"http://u:p@localhost:1":                "http://u:p@127.0.0.1:15672",
		"http://u:p@east":                       "",
	} {
		if got := strings.Join(ownURLs(nodes, primary), " "); got != want {
			t.Errorf("for %s: got %q, want %q", primary, got, want)
		}
	}
}
