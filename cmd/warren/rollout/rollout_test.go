package rollout

import (
	"context"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"warren/fsm/meta"
	"warren/management/api"
	"warren/management/command"
)

// startPod serves the readiness probe of a standby's pod, and returns its address.
func startPod(t *testing.T, isReady func() bool) string {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.RequestURI() != "/readyz?standby=ok" || !isReady() {
			w.WriteHeader(http.StatusServiceUnavailable)
		}
	}))
	t.Cleanup(server.Close)
	return server.Listener.Addr().String()
}

// planOf has a pod for each letter: U is ready, and d is not.
func planOf(t *testing.T, states string) (p Plan) {
	for _, state := range states {
		p.Probes = append(p.Probes, startPod(t, func() bool { return state == 'U' }))
	}
	return p
}

func TestRefusesOnlyIfARunningPodStopsWhileAnotherIsDown(t *testing.T) {
	for states, refusal := range map[string]string{
		"U": "", "d": "", "UUU": "", "UUd": "", "Udd": "", "ddd": "", "UUUdd": "",
		"dUU":   "pod 0 is down, and Kubernetes would stop pod 2",
		"UdU":   "pod 1 is down, and Kubernetes would stop pod 2",
		"dUUdd": "pod 0 is down, and Kubernetes would stop pod 2",
		"UUUdU": "pod 3 is down, and Kubernetes would stop pod 4",
	} {
		_, err := planOf(t, states).Check(t.Context(), 0)
		if (err == nil) != (refusal == "") || err != nil && !strings.Contains(err.Error(), refusal) {
			t.Errorf("%s: error %v, want the refusal %q", states, err, refusal)
		}
	}
}

func TestWaitsForAPodThatReturns(t *testing.T) {
	var probed atomic.Int32
	p := planOf(t, "dUU")
	p.Probes[0] = startPod(t, func() bool { return probed.Add(1) > 1 })
	if _, err := p.Check(t.Context(), time.Minute); err != nil {
		t.Error(err)
	}
}

func TestInterruptedCheckFails(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if reason, err := planOf(t, "dUU").Check(ctx, time.Minute); err == nil {
		t.Errorf("the check passed: %s", reason)
	}
}

func TestOrderOfMembers(t *testing.T) {
	for _, c := range []struct{ name, up, down, bypassed string }{
		{"highest is down", "warren@w-0 warren@w-1", "warren@w-2", ""},
		{"long names", "rabbit@eu1-0.nodes.ns3 rabbit@eu1-1.nodes.ns3", "rabbit@eu1-2.nodes.ns3", ""},
		{"lost volume", "warren@w-0 warren@w-1 warren@w-2", "warren@w-0", ""},
		{"member without a pod", "warren@w-0 warren@w-1 warren@w-2", "warren@w-3", "warren@w-3"},
		{"unknown order", "a b", "c", "c"},
	} {
		var members memberList
		for name := range strings.FieldsSeq(c.up) {
			members = append(members, api.Member{Name: name, Alive: true})
		}
		pods := append(members, api.Member{Name: c.down}).pods()

		var got string
		if down := (Plan{Probes: make([]string, 3)}).findBypassed(pods, firstToStop(pods)); down != nil {
			got = down.name
		}
		if got != c.bypassed {
			t.Errorf("%s: Kubernetes bypasses %q, want %q", c.name, got, c.bypassed)
		}
	}
}

func TestMemberFromBeforeTheLastReleaseIsRefused(t *testing.T) {
	members := memberList{{Name: "a", Alive: true, Level: meta.LevelOldest}, {Name: "b", Level: meta.LevelOldest - 1}}
	if err := command.CheckMemberVersions(members); err != nil {
		t.Errorf("while the old member is down: %v", err)
	}

	members[1].Alive = true
	if err := command.CheckMemberVersions(members); err == nil || !strings.Contains(err.Error(), meta.UpgradeAdvice) {
		t.Errorf("got %v, want the ways to upgrade", err)
	}
}
