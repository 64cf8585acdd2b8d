package durability

import (
	"encoding/json"
	"net/http"
	"testing"

	"warren/node/nodetest"
)

// listTrash returns the IDs of the entries of the trash, by the name of their object.
func listTrash(n *nodetest.Node) map[string]string {
	n.T.Helper()
	var trash struct{ Entries []struct{ ID, Name string } }
	response := n.API("guest").Do(n.T, http.MethodGet, "/api/warren/trash", nil)
	if err := json.Unmarshal(response.Body, &trash); err != nil {
		n.T.Fatal(err)
	}

	ids := map[string]string{}
	for _, e := range trash.Entries {
		ids[e.Name] = e.ID
	}
	return ids
}

func TestPromotedStandbyHasTheTrashAndItsErasures(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		east := startPrimary(t, nodetest.SingleNodeConfig(t, "east"))
		mustCtl(east, "set_policy", "keep", "^acked$", `{"keep-acknowledged": "1h"}`)
		ch := east.Channel()
		for _, name := range []string{"deleted", "erased", "acked"} {
			nodetest.Declare(t, ch, name)
			nodetest.Publish(t, ch, name, "of "+name)
		}

		// The first copy has a purge, and later rounds have the rest.
		mustCtl(east, "purge_queue", "q")
		west := follow(nodetest.Start(t, otherSiteConfig(east)), feedURL(east))
		mustCtl(east, "delete_queue", "deleted")
		mustCtl(east, "purge_queue", "erased")
		nodetest.GetBody(t, ch, "acked")
		mustCtl(east, "empty_trash", listTrash(awaitCopy(west))["erased"])
		awaitCopy(west)

		east.Stop()
		mustCtl(west, "standby promote")
		entries := listTrash(west)
		if len(entries) != 2 {
			t.Fatalf("the trash has %v", entries)
		}
		for _, id := range entries {
			mustCtl(west, "undo", id)
		}
		mustCtl(west, "replay", "acked", "--since=1h")

		for queue, want := range map[string]string{"q": "first", "deleted": "of deleted", "acked": "of acked"} {
			if got := nodetest.GetBody(t, west.Channel(), queue); got != want {
				t.Errorf("%s has %q", queue, got)
			}
		}
	})
}
