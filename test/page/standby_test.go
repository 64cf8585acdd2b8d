//go:build browser

package page

import (
	"testing"

	"warren/test/harness"
)

func TestEveryViewOfAStandbyShowsItsLagUntilPromotion(t *testing.T) {
	exe := requireChromium(t)
	primary, standby := harness.Start(t, 1, "--join", ""), harness.Start(t, 1, "--join", "")
	standby.Follow(primary, primary.HTTPAddresses())
	b := openBrowser(t, exe)
	b.login(standby.Node(1), "guest", "guest")
	b.waitForText("This standby is healthy")
	b.visit("#/queues")
	b.waitForText("Lag: ")
	primary.Node(1).Kill()
	standby.Node(1).MustCtl("standby", "promote")
	b.waitUntil("!" + query(".site-role"))
}
