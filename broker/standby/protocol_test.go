package standby

import (
	"bytes"
	"io"
	"strings"
	"testing"
	"time"

	"warren/fsm/meta"
)

func TestFollowerRefusesAnUnsuitablePrimary(t *testing.T) {
	for want, primary := range map[string]peerSite{
		"upgrade this cluster": {Role: meta.SitePrimary, History: "h", Level: 24},
		"not a primary":        {Role: meta.SiteSuperseded, History: "h", Level: 23},
		"--discard":            {Role: meta.SitePrimary, History: "h+recovered", Level: 23},
	} {
		if err := primary.checkFollower("h", 23); err == nil || !strings.Contains(err.Error(), want) {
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
