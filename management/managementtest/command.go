package managementtest

import (
	"context"
	"encoding/json"
	"strings"
	"testing"

	"warren/management/api"
	"warren/management/command"
	"warren/management/diagnosis"
	"warren/mq"
)

// Request builds a command. An argument "-p NAME" selects the vhost, by default "/", and "--name=value" sets
// an option.
func Request(name string, args ...string) *api.Request {
	r := &api.Request{Verb: name, VHost: "/", Options: map[string]string{}}
	for _, a := range args {
		if option, ok := strings.CutPrefix(a, "--"); ok {
			name, value, _ := strings.Cut(option, "=")
			r.Options[name] = value
		} else if vhost, ok := strings.CutPrefix(a, "-p "); ok {
			r.VHost = vhost
		} else {
			r.Args = append(r.Args, a)
		}
	}
	return r
}

// Commands returns the node as every service of commands.
func (n *Node) Commands() *command.Node {
	return &command.Node{
		Metadata: n, Status: n, Logins: n, Queues: n, History: n, Messages: n, Moves: n, Clients: n,
		Explainer: n, Members: n, Maintenance: n, Alarms: n, Process: n, Doctor: n.Doctor(), Timeline: n.Timeline(), Refusals: n.Refusals, Links: &n.Links,
		Streams: &n.Streams, MQTT: emptyMQTT{}, Trash: emptyTrash{}, Standby: lonePrimary{}, ConsumerGroups: func(context.Context, string) ([]api.ConsumerGroup, []string) { return nil, nil },
	}
}

// lonePrimary is a cluster whose role cannot be changed.
type lonePrimary struct{ command.Standby }

func (lonePrimary) Status() api.Standby { return api.Standby{Role: api.RolePrimary} }

// Doctor returns a Doctor for the node.
func (n *Node) Doctor() *diagnosis.Doctor {
	return &diagnosis.Doctor{Status: n, History: n, Messages: n, Links: &n.Links}
}

// Execute runs a command, and returns its reply after a JSON round trip, as the CLI receives it.
func (n *Node) Execute(ctx context.Context, name string, args ...string) (reply api.Reply, err error) {
	r, err := command.Find(name).Execute(ctx, n.Commands(), &mq.User{Name: "warren-ctl", Tags: []string{"administrator"}}, Request(name, args...))
	if err != nil {
		return reply, err
	}
	b, err := json.Marshal(r)
	if err != nil {
		return reply, err
	}
	return reply, json.Unmarshal(b, &reply)
}

// Do is Execute for a command that must succeed.
func (n *Node) Do(t *testing.T, name string, args ...string) api.Reply {
	t.Helper()
	r, err := n.Execute(t.Context(), name, args...)
	if err != nil {
		t.Fatalf("%s %q: %v", name, args, err)
	}
	return r
}
