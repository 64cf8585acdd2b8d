package membership

import (
	"context"
	"encoding/json"
	"errors"
	"slices"

	"warren/cluster"
	"warren/cluster/rpc"
	"warren/management/api"
	"warren/management/client"
	"warren/node/peers"
)

// If a node or a command line has no tunnels (package tunnel), the cluster secret still allows the commands that build a cluster.
// They arrive on the cluster port, and the node runs them as a local command line would. This grants nothing new:
// whoever has the secret can join the cluster and change its metadata.

// remoteSecondsMax keeps a command within the time limit of a call between nodes.
const remoteSecondsMax = 50

// remoteRequest is a request for the node's HTTP port. Command is set only for api.ControlPath.
type remoteRequest struct {
	Path    string       `json:"path"`
	Command *api.Request `json:"command,omitempty"`
}

type remoteResponse struct {
	Reply     api.Reply         `json:"reply"`
	Exit      int               `json:"exit,omitempty"`
	Error     string            `json:"error,omitempty"`
	Refused   bool              `json:"refused,omitempty"`   // see client.IsRefusal
	Readiness api.ReadinessCode `json:"readiness,omitempty"` // the code of an Error of /readyz
}

const remoteCall = peers.Call[remoteRequest, remoteResponse](peers.Command)

// IsRemoteCommand reports whether a node accepts a command on its cluster port.
func IsRemoteCommand(name string) bool {
	return slices.Contains([]string{"stop_app", "reset", "force_reset", "join_cluster", "start_app"}, name)
}

// RemoteTransport returns the transport for commands to the cluster port at addr.
func RemoteTransport(addr string, secret []byte) client.Transport {
	caller := cluster.NewCaller(secret)
	return func(ctx context.Context, path string, command *api.Request) (api.Reply, error) {
		var response remoteResponse
		b, err := json.Marshal(remoteRequest{path, command})
		if err == nil {
			b, err = caller.Call(ctx, addr, peers.Command, b)
		}
		if err == nil {
			err = json.Unmarshal(b, &response)
		}
		switch {
		case rpc.IsUnknownCall(err):
			return api.Reply{}, client.Fail(api.ExitUnavailable, "the node at %s is restarting, or runs an older version", addr)
		case err != nil:
			return api.Reply{}, client.Fail(api.ExitUnavailable, "cannot reach the cluster port %s: %v", addr, err)
		case response.Error != "" && path == "/readyz":
			return api.Reply{}, client.RelayedReadiness(response.Exit, response.Error, response.Readiness)
		case response.Error != "":
			return api.Reply{}, client.RelayedError(response.Exit, response.Error, response.Refused)
		}
		return response.Reply, nil
	}
}

func (m *Manager) onRemoteRequest(ctx context.Context, _ string, req remoteRequest) (response remoteResponse, err error) {
	local := client.Nodes{DataDir: m.Config().DataDir, Wanted: m.Config().Name}
	switch {
	case !cluster.CallerHasSecret(ctx):
		return response, errors.New("commands on the cluster port need the cluster secret")
	case req.Path == "/healthz" || req.Path == "/readyz":
		_, err = local.Get(ctx, req.Path)
	case req.Command != nil && IsRemoteCommand(req.Command.Verb):
		m.Log.Info("received a command on the cluster port", "verb", req.Command.Verb)
		req.Command.Seconds = min(req.Command.Seconds, remoteSecondsMax)
		response.Reply, err = local.Send(ctx, req.Command)
	default:
		return response, errors.New("this request is not available on the cluster port")
	}
	if e := (*client.Error)(nil); errors.As(err, &e) {
		refused := client.IsRefusal(e) && !client.IsLoginRefusal(e)
		return remoteResponse{Exit: e.Exit, Error: e.Text, Refused: refused, Readiness: api.ReadinessOf(e)}, nil
	}
	return response, err
}
