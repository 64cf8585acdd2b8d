package local

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"path/filepath"

	"warren/management/api"
	"warren/management/client"
	"warren/management/command"
)

const (
	// standbyPortOffset is the distance from each port of a cluster to that of its standby.
	standbyPortOffset = 200
	// feedUser is the account with which a local standby reads the feed.
	feedUser = "warren-up-standby"
)

// StartStandby starts a second cluster, in the subdirectory standby. o must be the options of c. The caller must
// stop the new cluster first.
func (c *Cluster) StartStandby(o Options) (*Cluster, error) {
	o.DataDir, o.beside = filepath.Join(c.Dir, "standby"), c
	for _, port := range []*int{&o.BasePort, &o.STOMPPort, &o.MQTTPort, &o.StreamPort} {
		if *port != 0 {
			*port += standbyPortOffset
		}
	}
	standby, err := Start(o, c.exe)
	if err != nil {
		return nil, fmt.Errorf("start the standby, whose ports are %d higher: %w", standbyPortOffset, err)
	}
	return standby, nil
}

// Role returns the role of a running cluster, or nil if it has only ever been a primary, and knows no other cluster.
func (c *Cluster) Role(ctx context.Context) (*api.Standby, error) {
	b, err := c.client().Status(ctx, 0)
	if err != nil {
		return nil, err
	}
	var st api.Status
	err = json.Unmarshal(b, &st)
	return st.Standby, err
}

// FollowIfNew makes c the standby of primary, and waits for the first copy. Clusters from an earlier run keep their roles.
func (c *Cluster) FollowIfNew(ctx context.Context, primary *Cluster) error {
	if role, err := c.Role(ctx); err != nil || role != nil {
		return err
	}
	urls, err := primary.addFeedUser(ctx)
	if err != nil {
		return err
	}
	if _, err := c.client().Send(ctx, &api.Request{Verb: "standby follow", Args: urls}); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, actionTimeout)
	defer cancel()
	return command.Await(ctx, func() error {
		role, err := c.Role(ctx)
		if err == nil && (role == nil || role.PointMs == 0) {
			return errors.New("the standby has not completed its first copy: it continues at the next start")
		}
		return err
	})
}

// addFeedUser creates or replaces feedUser, and returns the nodes' URLs with its login.
func (c *Cluster) addFeedUser(ctx context.Context) (urls []string, err error) {
	password := rand.Text()
	for _, n := range c.Nodes {
		urls = append(urls, "http://"+feedUser+":"+password+"@"+n.http)
	}
	definitions := fmt.Sprintf(`{"users": [{"name": %q, "password": %q, "tags": ["standby"]}]}`, feedUser, password)
	_, err = c.client().Send(ctx, &api.Request{Verb: "import_definitions", Args: []string{definitions}})
	return urls, err
}

func (c *Cluster) client() *client.Nodes { return &client.Nodes{DataDir: c.Dir} }
