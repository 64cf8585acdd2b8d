package harness

import (
	"encoding/json"
	"fmt"
)

// AwaitWaitingMessages waits until exactly count messages of the default vhost wait for their destinations.
func (n *Node) AwaitWaitingMessages(count int) {
	n.t.Helper()
	var list string
	Await(n.t, fmt.Sprintf("%d messages wait for their destinations", count), func() bool {
		var rows []struct{ Messages int }
		list, _ = n.Ctl("list_waiting_messages", "--formatter", "json") // an error or a warning is not JSON
		err := json.Unmarshal([]byte(list), &rows)
		sum := 0
		for _, row := range rows {
			sum += row.Messages
		}
		return err == nil && sum == count
	}, func() string { return list })
}
