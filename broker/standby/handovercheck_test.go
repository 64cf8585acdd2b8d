package standby

import "testing"

func TestStandbyNeedsLeadersAndOneNodeWithTheListenersInUse(t *testing.T) {
	both := []string{"amqp", "amqp/ssl"}
	own := []Member{{Listeners: []string{"amqp/ssl", "mqtt"}, InUse: []string{"amqp/ssl"}}}
	for _, tt := range []struct {
		standby  peerSite
		canServe bool
	}{
		{peerSite{Members: []Member{{Listeners: both}, {Down: true}, {Refusal: "drained"}}}, true},
		{peerSite{Members: []Member{{Listeners: both}}, Leaderless: 1}, false},
		{peerSite{Members: []Member{{Listeners: both[:1]}, {Listeners: both, Refusal: "drained"}}}, false},
	} {
		if got := findObstacle(own, false, &tt.standby); (got == "") != tt.canServe {
			t.Errorf("%+v: got %q", tt.standby, got)
		}
	}
}
