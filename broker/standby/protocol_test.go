package standby

import (
	"bytes"
	"encoding/json"
	"io"
	"strings"
	"testing"
	"time"

	"warren/fsm/meta"
)

func TestFollowerRefusesAnUnsuitablePrimary(t *testing.T) {
	for want, primary := range map[string]peerSite{
		"upgrade this cluster": {Role: meta.SitePrimary, History: "h", Level: meta.LevelNewest},
		"not a primary":        {Role: meta.SiteSuperseded, History: "h", Level: meta.LevelOldest},
		"--discard":            {Role: meta.SitePrimary, History: "h+recovered", Level: meta.LevelOldest},
	} {
		if err := primary.checkFollower("h", meta.LevelOldest); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%+v: got %v, want %q", primary, err, want)
		}
	}
}

func TestRecoveryStartsANewHistory(t *testing.T) {
	v, _ := meta.New().View().With(meta.ClusterInit{ClusterID: "east", DefaultVHost: "/"})
	recovered, _ := v.With(meta.MarkRecovered(1 << 20))
	if before, after := historyOf(v), historyOf(recovered); !strings.HasPrefix(after, before+"+") {
		t.Errorf("%q follows %q", after, before)
	}
}

func TestTruncatedBodyIsAnError(t *testing.T) {
	var whole bytes.Buffer
	for _, frame := range []string{"ab", "c", ""} {
		_ = writeFrame(&whole, []byte(frame))
	}
	for n := range whole.Len() + 1 {
		r := &response{ctx: t.Context(), stall: time.NewTimer(time.Hour), raw: io.NopCloser(bytes.NewReader(whole.Bytes()[:n]))}
		if body, err := io.ReadAll(r); (err == nil) != (n == whole.Len()) {
			t.Errorf("%d bytes: %q, %v", n, body, err)
		}
	}
}

func TestOldPrimaryIsRefused(t *testing.T) {
	if err := (&peerSite{Level: meta.LevelOldest}).checkLevel(); err != nil {
		t.Errorf("the last release: %v", err)
	}
	if err := (&peerSite{Level: meta.LevelOldest - 1}).checkLevel(); err == nil || !strings.Contains(err.Error(), meta.UpgradeAdvice) {
		t.Errorf("got %v, want the ways to upgrade", err)
	}
}

func TestOldStandbyCopiesNothing(t *testing.T) {
	for _, op := range []string{opCut, opImages, opMessages, opAccept, opComplete} {
		encoded, _ := json.Marshal(request{Op: op, Level: meta.LevelOldest - 1})
		var response bytes.Buffer
		err := new(Service).Serve(t.Context(), encoded, &response) // it has no metadata to change
		if err != nil || !strings.Contains(response.String(), meta.UpgradeAdvice) {
			t.Errorf("%s: got %q, %v; want the ways to upgrade", op, &response, err)
		}
	}
}

// Otherwise an old standby would take this primary for lost, and could not stop it after its promotion.
func TestOldStandbyMayGreetAndSupersede(t *testing.T) {
	for _, op := range []string{opHello, opSupersede, opUnpair} {
		if err := (&request{Op: op, Level: 23}).checkLevel(); err != nil {
			t.Errorf("%s: %v", op, err)
		}
	}
}
