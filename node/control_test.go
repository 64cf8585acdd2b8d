package node

import (
	"net/http"
	"strings"
	"testing"

	"warren/management/api"
)

func TestStopCommandRespondsAndStopsNode(t *testing.T) {
	n := start(t, singleNodeConfig(t, "a")).awaitReady()
	req, err := http.NewRequestWithContext(t.Context(), http.MethodPost, n.http+api.ControlPath, strings.NewReader(`{"verb":"stop"}`))
	if err != nil {
		t.Fatal(err)
	}
	req.Header.Set("Authorization", "Bearer "+n.source.ControlSecret())
	resp, err := (&http.Client{Transport: &http.Transport{DisableKeepAlives: true}}).Do(req)
	if err != nil {
		t.Fatal(err)
	}
	resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		t.Errorf("status = %s, want 200", resp.Status)
	}
	await(t, "the node to stop", func() bool { return len(n.ended) > 0 })
	n.stop() // checks that the node stopped without an error
}
