package management

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"warren/node/nodetest"
)

func TestTimelineShowsThePeriodThatItSearched(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		n := nodetest.Start(t, nodetest.SingleNodeConfig(t, "one")).AwaitReady()
		n.ExpectCtl("", "add_vhost", "shop")
		nodetest.PassTime(t, 3*time.Second)
		today := time.Now().UTC().Format(time.DateOnly)

		out, err := n.RunCtl("timeline", map[string]string{"since": today, "until": today})
		want := fmt.Sprintf("Searched from %[1]s 00:00:00 UTC to %[1]s 23:59:59 UTC.\n", today)
		if err != nil || !strings.Contains(out, "shop") || !strings.HasSuffix(out, want) {
			t.Errorf("the timeline of today is %q, %v, want the change and %q", out, err, want)
		}

		out, err = n.RunCtl("timeline", map[string]string{"since": "1w", "quiet": "true"})
		if err != nil || strings.Contains(out, "Searched") {
			t.Errorf("the quiet timeline is %q, %v, want only events", out, err)
		}

		_, body := n.HTTPCall(http.MethodGet, "/api/warren/timeline?since=1970-01-02+Asia/Tokyo&until=1970-01-02", "guest")
		if !strings.Contains(string(body), `"since":54000000,"until":140399999`) {
			t.Errorf("the response is %s, want that day in Tokyo", body)
		}
	})
}
