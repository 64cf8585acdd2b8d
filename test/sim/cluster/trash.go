package cluster

import (
	"context"
	"net/http"
)

// EmptyTrash erases what the trash keeps, as an operator does to get its memory and disk space back. A standby refuses
// that, and follows its primary instead. Any other failure shows in Inspect.
func (c *Cluster) EmptyTrash() {
	ctx, cancel := context.WithTimeout(c.ctx, commandTimeout)
	defer cancel()

	req, _ := http.NewRequestWithContext(ctx, http.MethodDelete, "http://"+httpAddress(c.Node(0))+"/api/warren/trash", nil) // cannot fail for these values
	req.SetBasicAuth("guest", "guest")

	resp, err := c.httpClient.Do(req)
	if err != nil {
		c.journal.addEvent("emptying the trash: %v", err)
		return
	}
	defer resp.Body.Close()
	c.journal.addEvent("emptying the trash: %s", resp.Status)
}
