package migration

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"strconv"
	"strings"
	"time"

	"warren/amqp/client"
	"warren/bridge"
	"warren/bridge/migration/rounds"
	"warren/bridge/migration/streamcopy"
	"warren/bridge/uri"
	"warren/fsm/meta"
	"warren/internal/wallclock"
	"warren/management/api"
	"warren/mq"
)

const (
	reconnectDelay = time.Second
	// topicSuffix distinguishes a link's exchange from the fanout exchange of a migration that an earlier release began.
	topicSuffix = ".topic"
)

// The fields that links add to their status.
const (
	fieldSide     = "side"
	fieldMoved    = "moved"
	fieldRate     = "rate"
	fieldStopped  = "stopped"  // the value of state.StopToken for which the link has stopped
	fieldQuietAt  = "quiet_at" // see arrivals; in Unix milliseconds
	fieldArrived  = "arrived"  // set if messages have arrived in RabbitMQ after its backlog
	fieldProblems = "problems"
)

// Links returns the coordinator, and the link of each queue. A change of a queue's side does not restart its
// link: the link reverses its direction between two rounds.
func (s *Service) Links(v *meta.View) []bridge.Link {
	st := stateOf(v)
	if st == nil || st.Finished {
		return nil
	}
	sourceURLs := strings.Join(st.Source.URLs, " ")
	all := []bridge.Link{{
		ID:         bridge.ID{Kind: bridge.Migration, VHost: st.stored.VHost, Name: stateName},
		Definition: st.ID, ReconnectDelay: reconnectDelay, Fields: map[string]string{"uri": sourceURLs},
		Run: func(ctx context.Context, h bridge.Host) error { return s.coordinate(ctx, h, st) },
	}}
	for _, r := range recordsOf(v) {
		key := r.objectKey()
		if v.Queue(key.vhost, key.name) == nil {
			continue
		}
		l := queueLink{s, st, key}
		link := bridge.Link{
			ID: l.id(), Definition: st.ID, Queue: key.name, Destination: bridge.Destination{VHost: key.vhost, Queue: key.name}, ReconnectDelay: reconnectDelay,
			Fields: map[string]string{"uri": sourceURLs, "queue": key.name}, Run: l.run, Remove: l.remove,
			TrustsDeaths: func(c mq.Content) bool { return continuesLoop(s.Metadata.View(), key, c) },
		}
		if r.Stream {
			link.Definition, link.Run, link.TrustsDeaths = st.ID+" stream", l.copyStream, nil
		}
		all = append(all, link)
	}
	return all
}

// queueLink moves the messages of one queue to the queue's side, which is the broker that has its consumers.
type queueLink struct {
	service   *Service
	migration *state
	key       objectKey
}

// linkState is the state that a queueLink keeps in the metadata. It is first saved once the link has created
// its ledger, the queue at RabbitMQ that records its progress (see package rounds).
type linkState struct {
	InDoubt uint64 `json:"in_doubt"`
	// Position is the progress of a stream's copy into the stream with the ID LocalStream.
	Position    streamcopy.Position `json:"position,omitzero"`
	LocalStream string              `json:"local_stream,omitempty"`
}

// linkState returns the state that the link of a queue has saved.
func (st *state) linkState(v *meta.View, key objectKey) linkState {
	if record := v.Link(meta.LinkID{Kind: component, VHost: key.vhost, Name: key.name, Upstream: st.ID}); record != nil {
		return parseLinkState([]byte(record.State))
	}
	return linkState{}
}

func parseLinkState(state []byte) (s linkState) {
	_ = json.Unmarshal(state, &s) // state is empty before the first Save
	return s
}

func (l queueLink) id() bridge.ID {
	return bridge.ID{Kind: bridge.Migration, VHost: l.key.vhost, Name: l.key.name, Upstream: l.migration.ID}
}

func (l queueLink) ledgerName() string {
	return rounds.Prefix + l.migration.ID + "." + shortName(l.key.name)
}

// exchangeName returns the name of the link's exchange in RabbitMQ. The name differs between vhosts, because
// federation connects exchanges that have the same name.
func (l queueLink) exchangeName() string {
	return l.ledgerName() + "." + shortName(l.key.vhost) + topicSuffix
}

// wantedDirection returns the direction in which the link should move messages according to v, and the value
// of state.StopToken.
func (l queueLink) wantedDirection(v *meta.View) (_ rounds.Direction, stop string) {
	st := l.migration.reload(v)
	r, ok := recordOf(v, l.key)
	switch {
	case st == nil || !ok:
		return rounds.Stopped, ""
	case st.StopToken != "":
		return rounds.Stopped, st.StopToken
	}
	return r.direction(), ""
}

// run runs one session after another. An outdated View is harmless: at worst the link moves messages to the
// former side for a while, and moves them back later.
func (l queueLink) run(ctx context.Context, h bridge.Host) error {
	h.Report(func(p *bridge.Progress) { p.InDoubt = parseLinkState(h.State()).InDoubt })
	var watch arrivals
	for {
		cfg, err := l.sessionConfig(ctx, h, &watch)
		if err != nil {
			return err
		}
		err = rounds.Run(ctx, cfg)
		if errors.Is(err, rounds.ErrDeliveryLimit) {
			blocked := err.Error() + "; remove the cause, and then restart the link"
			h.Report(func(p *bridge.Progress) { p.Pending, p.Oldest, p.Blocked = 0, time.Time{}, blocked })
			err = l.awaitDirection(ctx, h, func(wanted rounds.Direction, _ string) bool { return wanted != rounds.Inward })
		}
		if err != nil {
			return err
		}
		err = l.awaitDirection(ctx, h, func(wanted rounds.Direction, stop string) bool {
			h.Report(func(p *bridge.Progress) { p.Fields = map[string]string{fieldStopped: stop} })
			return wanted != rounds.Stopped
		})
		if err != nil {
			return err
		}
	}
}

func (l queueLink) awaitDirection(ctx context.Context, h bridge.Host, done func(wanted rounds.Direction, stop string) bool) error {
	for {
		v, changed := h.View()
		if done(l.wantedDirection(v)) {
			return nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// sessionConfig returns the configuration of a session. The session's connections outlive ctx, so that it can
// complete its current round.
func (l queueLink) sessionConfig(ctx context.Context, h bridge.Host, watch *arrivals) (rounds.Config, error) {
	v, _ := h.View()
	if v.Queue(l.key.vhost, l.key.name) == nil {
		return rounds.Config{}, meta.NoQueue(l.key.vhost, l.key.name)
	}
	remote, relayed := l.service.rabbitMQ(l.migration.Source), false
	product, err := remote.product(ctx)
	if err != nil {
		return rounds.Config{}, err
	}
	allowsUserID, err := remote.userIDFilter(ctx)
	return rounds.Config{
		Queue: l.key.name, Ledger: l.ledgerName(), Exchange: l.exchangeName(), Window: client.Window(component, l.migration.ID), Epoch: h.Epoch(),
		AllowsUserID: allowsUserID, StartedBefore: len(h.State()) > 0, Clock: h.Clock(),
		OpenRemote: channelOpener(func(ctx context.Context) (conn *client.Conn, err error) {
			conn, relayed, err = l.connect(ctx)
			return conn, err
		}),
		OpenLocal: channelOpener(func(ctx context.Context) (*client.Conn, error) {
			conn, _, err := h.Dial(ctx, []uri.URI{uri.Local(l.key.vhost)})
			return conn, err
		}),
		WantedDirection: func() rounds.Direction {
			v, _ := h.View()
			wanted, _ := l.wantedDirection(v)
			return wanted
		},
		QueryHealth: func(ctx context.Context) (rounds.Health, error) {
			health, err := remote.health(ctx, product, l.key)
			health.Relayed = relayed
			return health, err
		},
		RemoteRules: func(ctx context.Context) (rounds.Rules, error) {
			q, err := remote.queue(ctx, l.key)
			if err != nil {
				return rounds.Rules{}, err
			}
			v, _ := h.View()
			rules, err := remote.rules(ctx, product, q.withRecord(v), remote.policySet(ctx, product, q.VHost))
			return l.withRouteObstacles(h, rules, rounds.Outward, rounds.Inward), err
		},
		LocalRules: func() rounds.Rules {
			v, _ := h.View()
			return l.withRouteObstacles(h, localRules(v.Queue(l.key.vhost, l.key.name), acceptedRisksOf(v, l.key)), rounds.Inward, rounds.Outward)
		},
		RecordInDoubt: func(ctx context.Context, inDoubt int) error { return recordInDoubt(ctx, h, inDoubt) },
		Report: func(progress rounds.Progress) {
			h.Report(func(p *bridge.Progress) { copyProgress(p, progress, watch, h.Clock().LatestMs) })
		},
	}, err
}

// withRouteObstacles adds to the rules of one broker's queue the obstacles from the queue's record, such as a
// missing dead-letter route. toBroker and fromBroker are the directions towards and away from that broker.
func (l queueLink) withRouteObstacles(h bridge.Host, rules rounds.Rules, toBroker, fromBroker rounds.Direction) rounds.Rules {
	v, _ := h.View()
	r, _ := recordOf(v, l.key)
	rules.PublishObstacle, rules.RouteObstacle = cmp.Or(rules.PublishObstacle, r.obstacle(toBroker)), r.obstacle(fromBroker)
	if r.Split && rules.RouteObstacle == nil {
		rules.RouteObstacle = errSplit
	}
	command := map[rounds.Direction]string{rounds.Inward: "switch", rounds.Outward: "back"}
	rules.ConsumeObstacle = withAcceptHint(rules.ConsumeObstacle, command[fromBroker], l.key)
	rules.PublishObstacle = withAcceptHint(rules.PublishObstacle, command[toBroker], l.key)
	return rules
}

// channelOpener returns a function that opens a channel on a new connection. Its context limits only the opening.
func channelOpener(dial func(context.Context) (*client.Conn, error)) func(context.Context) (rounds.Channel, error) {
	return func(ctx context.Context) (rounds.Channel, error) {
		connCtx, cancel := context.WithCancel(context.WithoutCancel(ctx))
		defer context.AfterFunc(ctx, cancel)()
		conn, err := dial(connCtx)
		if err != nil {
			cancel()
			return nil, err
		}
		return rounds.Open(ctx, conn)
	}
}

func recordInDoubt(ctx context.Context, h bridge.Host, inDoubt int) error {
	s := parseLinkState(h.State())
	s.InDoubt += uint64(inDoubt)
	text, _ := json.Marshal(s) // cannot fail: s holds only numbers and strings
	if err := h.Save(ctx, text); err != nil {
		return err
	}
	h.Report(func(p *bridge.Progress) { p.InDoubt = s.InDoubt })
	return nil
}

func copyProgress(p *bridge.Progress, from rounds.Progress, watch *arrivals, clock wallclock.Reading) {
	side := api.SideRabbitMQ
	if from.Direction == rounds.Inward {
		side = api.SideWarren
	}
	p.Running, p.Once, p.Blocked = true, from.ExactlyOnce, from.Blocked
	p.Pending, p.Oldest, p.Backlog = from.Pending, from.Oldest, from.Backlog
	p.Forwarded += uint64(from.Forwarded)
	p.Fields = map[string]string{
		fieldSide: side, fieldMoved: strconv.FormatUint(from.Moved, 10), fieldRate: strconv.FormatFloat(from.Rate, 'f', 1, 64),
	}
	if from.Direction == rounds.Inward && from.Blocked == "" {
		watch.observe(from.Forwarded, from.Pending == 0 && (from.Forwarded == 0 || from.Backlog == 0), p.Fields, clock)
	} else {
		*watch = arrivals{}
	}
}

// remove deletes the link's exchange and ledger in RabbitMQ, and the exchanges that an earlier release declared.
func (l queueLink) remove(ctx context.Context, _ bridge.Host) error {
	conn, err := l.service.dial(ctx, l.migration.Source, l.key.vhost, "cleanup")
	if err != nil {
		return err
	}
	defer conn.Close()
	ch, err := conn.Channel(ctx)
	for _, op := range []mq.Op{
		mq.ExchangeDelete{Name: l.exchangeName()}, mq.ExchangeDelete{Name: strings.TrimSuffix(l.exchangeName(), topicSuffix)},
		mq.ExchangeDelete{Name: l.ledgerName()}, mq.QueueDelete{Name: l.ledgerName()},
	} {
		if err == nil {
			_, err = ch.Change(ctx, op)
		}
	}
	return err
}
