package mqttsession

import (
	"context"
	"errors"
	"strings"
	"time"

	"warren/broker/compacted"
	"warren/broker/topology"
	"warren/mq"
	"warren/mq/mqtt"
)

const (
	// connectTimeout is how long a client waits for its session in a busy cluster.
	connectTimeout = 15 * time.Second
	// isolatedTimeout is how long it waits on a node that does not hear from a majority. It is longer than an
	// election.
	isolatedTimeout = 5 * time.Second
)

var (
	errUnavailable = mq.Errorf(mq.InternalError, "the MQTT session is unavailable: check that a majority of the cluster's nodes is running")
)

// Connect gives a connection the session of its client id. access holds the permissions of its user.
func (m *Manager) Connect(ctx context.Context, access *topology.Access, user string, request mqtt.Connect) (*Client, error) {
	ctx, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()
	defer time.AfterFunc(isolatedTimeout, func() {
		if _, ok := m.Meta.Held(); !ok {
			cancel()
		}
	}).Stop()
	e := newEntry(access.VHost(), request.ClientID)
	if err := m.authorize(ctx, access, &e, request.CleanStart || request.Expiry == 0); err != nil {
		return nil, clientError(err)
	}
	c := &Client{manager: m, ended: request.Ended, cancelBusy: cancel, released: make(chan struct{}), writing: make(chan struct{}, 1)}
	m.register(c)
	err := errConflict
	for errors.Is(err, errConflict) {
		err = c.claim(ctx, &e, user, &request)
	}
	switch {
	case err == nil:
		c.endBusy(&e)
		return c, nil
	case e.owner == c.id: // the claim may still be committed, and must then be released
		c.Close(mqtt.Disconnect{DiscardWill: true, KeepExpiry: true})
		c.endBusy(&entry{partition: e.partition, key: e.key, version: unknownVersion, modified: true})
	default:
		m.unregister(c)
	}
	return nil, clientError(err)
}

// authorize checks that the user may use the queues that a client id has, before its client is disturbed.
func (m *Manager) authorize(ctx context.Context, access *topology.Access, e *entry, deletes bool) error {
	current, err := m.Meta.Leased(ctx)
	if err != nil {
		return err
	}
	check := access.Read
	if deletes {
		check = access.Configure
	}
	for _, q := range sessionQueues(current, e) {
		if err := check(current, topology.QueueResource, q.Name); err != nil {
			return err
		}
	}
	return nil
}

// checkClaim finds the reasons to refuse a connection while the session and its client are still undisturbed.
func (c *Client) checkClaim(ctx context.Context, e *entry, user string, request *mqtt.Connect) error {
	if hasEnded(c.manager.Meta.View(), c.id.incarnation) {
		return errUnavailable
	}
	// A fleet that reconnects is spared the check if its claims disturb nobody, and would be harmless even if this
	// node died between a claim and a late refusal.
	isIdle := e.exists && !e.online && e.will == noWill
	isUnchanged := e.user == user && e.expiry == request.Expiry && request.Will == nil
	if (isIdle && isUnchanged) || request.CleanStart || request.CheckResume == nil {
		return nil
	}
	return request.CheckResume(ctx)
}

// claim makes one attempt to become the owner of a client id.
func (c *Client) claim(ctx context.Context, e *entry, user string, request *mqtt.Connect) error {
	m := c.manager
	if err := m.load(ctx, e); err != nil {
		return err
	}
	if err := c.checkClaim(ctx, e, user, request); err != nil {
		return err
	}
	takeovers, err := m.evictLoaded(ctx, e, mqtt.TakenOver)
	c.takeovers = max(c.takeovers, takeovers)
	if err != nil {
		return err
	}
	if request.CleanStart {
		e.expiry = 0
	}
	if err := m.settle(ctx, e); err != nil {
		return err
	}
	if hasEnded(m.Meta.View(), c.id.incarnation) {
		return errUnavailable
	}
	c.present, c.persistent = e.exists, e.exists || request.Expiry > 0
	c.previous = previousUse{user: e.user, sinceMs: e.sinceMs, expiry: e.expiry}
	e.exists, e.record = true, record{
		owner: c.id, user: strings.ToValidUTF8(user[:min(len(user), userBytesMax)], ""), online: true, persistent: c.persistent,
		hasQueue: e.hasQueue, takeovers: c.takeovers, sinceMs: m.Clock.LatestMs(), expiry: request.Expiry,
	}
	e.willContent = nil
	w := compacted.Write{Action: compacted.Put} // it replaces a will whose delay is not over
	if will := request.Will; will != nil {
		e.will, e.willDelay, w.Content = willArmed, will.Delay, will.Content
	}
	err = m.swap(ctx, e, w)
	c.epoch = e.version
	return err
}

// clientError returns an error that a client may see. Only a missing majority causes other errors.
func clientError(err error) error {
	if _, ok := errors.AsType[*mq.Error](err); ok {
		return err
	}
	return mq.Errorf(mq.InternalError, "%s", errUnavailable.Text).Because("%v", err)
}
