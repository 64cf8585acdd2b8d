// Package demo is the shop that `warren up --demo` runs: ordinary AMQP clients in a vhost of their own,
// with a slow consumer and dead letters for the web UI to show. It does not start or stop nodes.
package demo

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"warren/management/api"
	"warren/management/client"
)

const (
	// VHost is the only vhost that the demo changes.
	VHost = "demo"
	// description distinguishes the demo's vhost from a user's vhost with the same name.
	description  = "Created by warren up --demo"
	setupTimeout = 30 * time.Second
)

// Cluster describes the nodes that the demo runs on.
type Cluster struct {
	AMQP           []string // host:port of each node
	DataDir        string   // the data directory of one running node, whose secret authorizes the setup
	User, Password string
}

// Start sets up the vhost and starts the clients. They run until ctx ends or stop is called.
// stop returns when all of them have disconnected.
func Start(ctx context.Context, c Cluster) (stop func(), err error) {
	if err := c.setUp(ctx); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancel(ctx)
	var clients sync.WaitGroup
	for i, s := range services(time.Now()) {
		clients.Go(func() { s.run(ctx, c, i) })
	}
	return func() {
		cancel()
		clients.Wait()
	}, nil
}

// setUp creates the vhost and its contents. It keeps the messages of an earlier run.
func (c Cluster) setUp(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, setupTimeout)
	defer cancel()
	node := client.Nodes{DataDir: c.DataDir}
	if _, err := node.Send(ctx, &api.Request{Verb: "authenticate_user", Args: []string{c.User, c.Password}}); err != nil {
		return fmt.Errorf("the demo cannot log in as %q (%v): set WARREN_DEFAULT_USER and WARREN_DEFAULT_PASS to an existing user, "+
			"or choose a different --data-dir", c.User, err)
	}
	vhosts, err := node.Send(ctx, &api.Request{Verb: "list_vhosts"})
	if err != nil {
		return fmt.Errorf("set up the demo: list_vhosts: %v", err)
	}
	if slices.ContainsFunc(vhosts.Rows, func(r api.Row) bool { return r["name"] == VHost && r["description"] != description }) {
		return fmt.Errorf("the vhost %q exists and was not created by --demo: choose a different --data-dir", VHost)
	}
	for _, r := range append([]api.Request{
		{Verb: "add_vhost", Args: []string{VHost}, Options: map[string]string{"description": description}},
		{Verb: "set_permissions", VHost: VHost, Args: []string{c.User, ".*", ".*", ".*"}},
	}, policies()...) {
		if _, err := node.Send(ctx, &r); err != nil {
			return fmt.Errorf("set up the demo: %s: %v", r.Verb, err)
		}
	}
	conn, err := c.dial("demo-setup", 0)
	if err != nil {
		return fmt.Errorf("set up the demo: %w", err)
	}
	defer disconnect(conn)
	defer context.AfterFunc(ctx, func() { disconnect(conn) })()
	if err := declareTopology(conn); err != nil {
		return fmt.Errorf("set up the demo: %w. To start afresh, run \"warren ctl delete_vhost %s\" or choose a different --data-dir", err, VHost)
	}
	return nil
}
