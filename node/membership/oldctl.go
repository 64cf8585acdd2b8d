package membership

import (
	"context"

	"warren/fsm/meta"
	"warren/internal/remote"
	"warren/management/api"
	"warren/node/peers"
)

// oldCtlCall is a command on the cluster port. A command line sends it only if it has no tunnels (package tunnel), or
// if its local node has none. Either is from before the last release.
var oldCtlCall = remote.JSON[struct{}, oldCtlResponse](peers.Command)

// oldCtlResponse is an error in the form that such a command line prints.
type oldCtlResponse struct {
	Exit    int    `json:"exit"`
	Error   string `json:"error"`
	Refused bool   `json:"refused"` // it does not retry
}

func refuseOldCtl(context.Context, string, struct{}) (oldCtlResponse, error) {
	text := "Error:\nthis version of ctl is too old for that node: use the node's own version of ctl, or " + meta.UpgradeAdvice
	return oldCtlResponse{Exit: api.ExitUnavailable, Error: text, Refused: true}, nil
}
