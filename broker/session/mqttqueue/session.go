package mqttqueue

import (
	"context"
	"errors"
	"maps"
	"slices"

	"warren/broker/topology"
	"warren/fsm/meta"
	"warren/mq"
	"warren/mq/mqtt"
)

// Store starts a new metadata entry when its changes reach entryBytesMax. Each counts bindingBytes in addition to
// its strings.
const entryBytesMax, bindingBytes = 256 << 10, 1 << 10

// Cluster is a node's access to the metadata and the queue leaders.
type Cluster struct {
	Meta   topology.Catalog
	Queues topology.Queues
}

// Sender appends messages to a queue without routing them, and waits for their commit.
type Sender interface {
	SendDirectly(ctx context.Context, queue string, messages []mq.Publish) error
}

// Client implements mqtt.Queues for one connection.
type Client struct {
	Cluster
	Editor             *topology.Editor
	Sender             Sender
	ClientID, Exchange string
	Keys               mqtt.KeyFormat
}

func (c *Client) vhost() string { return c.Editor.Access().VHost() }

// Load implements mqtt.Queues.
func (c *Client) Load(ctx context.Context) (stored mqtt.Stored, err error) {
	current, err := c.Meta.Leased(ctx)
	if err != nil {
		return stored, err
	}
	v, own, imported := current.View(), mqtt.SessionQueue(c.ClientID), mqtt.ImportedQueue(c.ClientID)
	stored.HasQueue, stored.HasImported = v.Queue(c.vhost(), own) != nil, v.Queue(c.vhost(), imported) != nil
	stored.KeyOnly = map[string]bool{}
	for _, b := range append(c.listBindings(v, imported), c.listBindings(v, own)...) {
		s := subscriptionOf(b)
		stored.Subscriptions = append(stored.Subscriptions, s)
		if _, isExact := mqtt.ExactFilter(b.Key, b.Args); !isExact {
			stored.KeyOnly[s.Filter] = true
		}
	}
	return stored, nil
}

// listBindings returns the bindings of a queue that are subscriptions.
func (c *Client) listBindings(v *meta.View, queue string) (found []*meta.Binding) {
	for b := range v.BindingsToQueue(c.vhost(), queue) {
		if b.Source != c.Exchange {
			continue
		}
		if _, _, err := mqtt.SplitShared(subscriptionOf(b).Filter); err == nil {
			found = append(found, b)
		}
	}
	return found
}

func subscriptionOf(b *meta.Binding) mqtt.Subscription { return mqtt.SubscriptionOf(b.Key, b.Args) }

// Adopt implements mqtt.Queues.
func (c *Client) Adopt(ctx context.Context) error {
	imported := mqtt.ImportedQueue(c.ClientID)
	for _, b := range c.listBindings(c.Meta.View(), imported) {
		if err := c.Declare(ctx); err != nil {
			return err
		}
		moved := *b
		moved.Destination = mqtt.SessionQueue(c.ClientID)
		if err := c.Editor.Rebind(ctx, []*meta.Binding{b}, []*meta.Binding{&moved}); err != nil {
			return err
		}
	}
	return c.deleteIfUnused(ctx, c.Meta.View().Queue(c.vhost(), imported), true)
}

// deleteIfUnused deletes a queue that is unused and, if onlyEmpty is set, empty. q may be nil.
func (c Cluster) deleteIfUnused(ctx context.Context, q *meta.Queue, onlyEmpty bool) error {
	if q == nil {
		return nil
	}
	_, err := c.Queues.DeleteIf(ctx, q, true, onlyEmpty)
	if hasCode(err, mq.PreconditionFailed) || hasCode(err, mq.NotFound) {
		return nil
	}
	return err
}

func hasCode(err error, code mq.Code) bool {
	e, ok := errors.AsType[*mq.Error](err)
	return ok && e.Code == code
}

// CheckSubscribe implements mqtt.Queues.
func (c *Client) CheckSubscribe(ctx context.Context, filter string) error {
	queue, key := c.resourcesOf(filter)
	return c.Editor.CheckSubscription(ctx, queue, c.Exchange, key)
}

// CheckReceive implements mqtt.Queues.
func (c *Client) CheckReceive(ctx context.Context, filter string) error {
	queue, key := c.resourcesOf(filter)
	return c.Editor.CheckReceive(ctx, queue, c.Exchange, key)
}

// CheckQueue returns an error unless the user could consume from a queue now, after declaring it if it is missing.
func (c *Client) CheckQueue(ctx context.Context, name string) error {
	q, err := c.Editor.Readable(ctx, name)
	if hasCode(err, mq.NotFound) {
		return c.Editor.CheckNewQueue(ctx, name)
	}
	if err != nil {
		return err
	}
	_, err = c.Queues.Stat(ctx, q)
	if hasCode(err, mq.NotFound) { // its session has ended meanwhile
		return nil
	}
	return err
}

// resourcesOf returns the queue and the binding key by which the messages of a filter reach the client.
func (c *Client) resourcesOf(filter string) (queue, key string) {
	if group, inner, _ := mqtt.SplitShared(filter); group != "" {
		return mqtt.SharedQueue(filter), c.Keys.RoutingKey(inner)
	}
	return mqtt.SessionQueue(c.ClientID), c.Keys.RoutingKey(filter)
}

// Declare implements mqtt.Queues.
func (c *Client) Declare(ctx context.Context) error {
	return c.declare(ctx, mqtt.SessionQueue(c.ClientID))
}

// declare creates a durable queue. It accepts an existing one with any arguments, such as an imported one.
func (c *Client) declare(ctx context.Context, name string) error {
	if c.Meta.View().Queue(c.vhost(), name) != nil {
		return nil
	}
	args := mq.Table{{Key: "x-queue-type", Value: "classic"}} // the vhost's default may be a stream
	_, err := c.Editor.Change(ctx, mq.QueueDeclare{Name: name, Durable: true, Args: args})
	return err
}

// Store implements mqtt.Queues.
func (c *Client) Store(ctx context.Context, changes map[string]*mqtt.Subscription) error {
	queue, replaced := mqtt.SessionQueue(c.ClientID), map[string][]*meta.Binding{} // an import can leave several for a filter
	for _, b := range c.listBindings(c.Meta.View(), queue) {
		filter := subscriptionOf(b).Filter
		replaced[filter] = append(replaced[filter], b)
	}
	var removed, added []*meta.Binding
	bytes := 0
	for i, filter := range slices.Sorted(maps.Keys(changes)) {
		if removed = append(removed, replaced[filter]...); changes[filter] != nil {
			added = append(added, c.newBinding(queue, *changes[filter]))
		}
		if bytes += bindingBytes + len(filter) + len(c.ClientID); bytes < entryBytesMax && i < len(changes)-1 {
			continue
		}
		if err := c.Editor.Rebind(ctx, removed, added); err != nil {
			return err
		}
		removed, added, bytes = nil, nil, 0
	}
	return nil
}

func (c *Client) newBinding(queue string, s mqtt.Subscription) *meta.Binding {
	key, args := c.Keys.Binding(s, c.ClientID)
	return &meta.Binding{VHost: c.vhost(), Source: c.Exchange, Destination: queue, Key: key, Args: args}
}

// Enqueue implements mqtt.Queues.
func (c *Client) Enqueue(ctx context.Context, messages []mqtt.Message) error {
	publishes := make([]mq.Publish, len(messages))
	for i := range messages {
		publishes[i] = messages[i].Publish(messages[i].Encode(c.Exchange))
	}
	return c.Sender.SendDirectly(ctx, mqtt.SessionQueue(c.ClientID), publishes)
}
