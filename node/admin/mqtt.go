package admin

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"warren/broker"
	"warren/broker/topology/permit"
	"warren/frontend"
	"warren/fsm/meta"
	"warren/management/api"
	"warren/mq"
	"warren/mq/mqtt"
	"warren/node/peers"
)

// MQTT implements api.MQTT.
type MQTT struct {
	Name     string // of this node
	Broker   *broker.Broker
	Frontend *frontend.Server
	Peers    peers.Transport
}

func isNotFound(err error) bool {
	e, ok := errors.AsType[*mq.Error](err)
	return ok && e.Code == mq.NotFound
}

// Sessions implements api.MQTT.
func (s MQTT) Sessions(ctx context.Context, q api.MQTTQuery) (api.MQTTSessionPage, error) {
	page, first := api.MQTTSessionPage{Items: []api.MQTTSession{}}, max(q.Filter, q.From)
	sessions, err := s.Broker.MQTTSessions.List(ctx, q.VHost, first, q.Count+1)
	if err == nil && first != "" { // List begins after it
		var info mqtt.SessionInfo
		if info, err = s.Broker.MQTTSessions.Get(ctx, q.VHost, first); err == nil {
			sessions = slices.Insert(sessions, 0, info)
		}
	}
	if err != nil && !isNotFound(err) {
		return page, err
	}
	v := s.Broker.View()
	for _, info := range sessions {
		if !strings.HasPrefix(info.ClientID, q.Filter) {
			break
		}
		if len(page.Items) == q.Count {
			page.Next = info.ClientID
			break
		}
		page.Items = append(page.Items, describeSession(v, &info))
	}
	s.addTransientSubscriptions(ctx, q.VHost, page.Items)
	return page, nil
}

func describeSession(v *meta.View, info *mqtt.SessionInfo) api.MQTTSession {
	s := api.MQTTSession{
		ClientID: info.ClientID, User: info.User, Connected: info.Node != "", Node: info.Node, Persistent: info.Persistent, HasWill: info.HasWill,
		SinceMs: unixMsOrZero(info.Since), ExpiresMs: unixMsOrZero(info.ExpiresAt), Subscriptions: []string{},
	}
	for _, queue := range []string{mqtt.ImportedQueue(s.ClientID), mqtt.SessionQueue(s.ClientID)} {
		if v.Queue(info.VHost, queue) == nil {
			continue
		}
		s.Queue = queue
		for b := range v.BindingsToQueue(info.VHost, queue) {
			s.Subscriptions = append(s.Subscriptions, mqtt.SubscriptionOf(b.Key, b.Args).Filter)
		}
	}
	slices.Sort(s.Subscriptions)
	s.Subscriptions = slices.Compact(s.Subscriptions)
	return s
}

func unixMsOrZero(t time.Time) int64 {
	if t.IsZero() {
		return 0
	}
	return t.UnixMilli()
}

// DeleteSession implements api.MQTT.
func (s MQTT) DeleteSession(ctx context.Context, vhost, clientID string) error {
	return s.Broker.MQTTSessions.Delete(ctx, vhost, clientID)
}

func checkFilter(filter string) error {
	if err := mqtt.CheckFilter(filter); err != nil {
		return mq.Errorf(mq.PreconditionFailed, "invalid topic filter: %v", err)
	}
	return nil
}

// grantOf returns the caller's rights, or nil if they are unlimited.
func (s MQTT) grantOf(ctx context.Context, caller api.Caller, vhost string) (grant *permit.Grant, _ error) {
	err := Messages{Broker: s.Broker}.authorize(ctx, caller, vhost, func(g *permit.Grant) error { grant = g; return nil })
	return grant, err
}

// mayRead checks the exchange and the routing key with which a message was published. This node's settings cannot
// supply them, because it need not serve MQTT.
func mayRead(g *permit.Grant, c mq.Content) bool {
	exchange := string(c.Exchange())
	return g == nil || g.TakeKept(exchange) == nil && g.ReadTopic(exchange, string(c.RoutingKey())) == nil
}

// Retained implements api.MQTT. It searches for the first message of the next page too, because Next must not
// reveal a topic that the caller may not read.
func (s MQTT) Retained(ctx context.Context, caller api.Caller, q api.MQTTQuery) (api.RetainedPage, error) {
	page := api.RetainedPage{Items: []api.RetainedMessage{}}
	if err := checkFilter(cmp.Or(q.Filter, "#")); err != nil {
		return page, err
	}
	grant, err := s.grantOf(ctx, caller, q.VHost)
	if err != nil {
		return page, err
	}
	for from := q.From; ; {
		messages, next, err := s.Broker.Retained.Page(ctx, q.VHost, q.Filter, from, q.Count+1, true)
		for _, m := range messages {
			switch {
			case ctx.Err() != nil: // each check may query a backend
				return page, ctx.Err()
			case !mayRead(grant, m.Content):
			case len(page.Items) == q.Count:
				page.Next = m.Topic
				return page, nil
			default:
				page.Items = append(page.Items, describeRetained(m.Content, m.ExpiresMs, q.BodyBytes))
			}
		}
		if from = next; err != nil || next == "" {
			return page, err
		}
	}
}

func describeRetained(c mq.Content, expiresMs int64, bodyBytes int) api.RetainedMessage {
	m := mqtt.Decode(c)
	size := len(m.Payload)
	r := api.RetainedMessage{Topic: m.Topic, QoS: m.QoS, ExpiresMs: expiresMs, PayloadBytes: size, Truncated: size > bodyBytes}
	r.Payload, r.PayloadEncoding = api.PayloadStart(m.Payload[:min(size, bodyBytes)], size)
	return r
}

// DeleteRetained implements api.MQTT. A client deletes a retained message by publishing to its topic, so the
// caller needs that permission. A message that the caller may not read counts as missing.
func (s MQTT) DeleteRetained(ctx context.Context, caller api.Caller, vhost, topic string) (bool, error) {
	if err := mqtt.CheckTopic(topic); err != nil {
		return false, mq.Errorf(mq.PreconditionFailed, "invalid topic: %v", err)
	}
	grant, err := s.grantOf(ctx, caller, vhost)
	if err != nil {
		return false, err
	}
	found, _, err := s.Broker.Retained.Page(ctx, vhost, topic, topic, 1, true)
	if err != nil || len(found) == 0 || !mayRead(grant, found[0].Content) {
		return false, err
	}
	if c := found[0].Content; grant != nil {
		if err := grant.Publish(string(c.Exchange()), string(c.RoutingKey()), nil); err != nil {
			return false, err
		}
	}
	return s.Broker.Retained.Delete(ctx, vhost, topic)
}

// DeleteAllRetained implements api.MQTT.
func (s MQTT) DeleteAllRetained(ctx context.Context, vhost, filter string) (int, error) {
	if err := checkFilter(filter); err != nil {
		return 0, err
	}
	return s.Broker.Retained.DeleteMatching(ctx, vhost, filter)
}
