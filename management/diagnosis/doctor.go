package diagnosis

import (
	"cmp"
	"context"
	"fmt"
	"iter"
	"slices"
	"time"

	"warren/broker/topology/arguments"
	"warren/fsm/meta"
	"warren/internal/wallclock"
	"warren/management/api"
	"warren/management/role"
	"warren/mq"
)

const (
	// examineTimeout is how long an examination waits for other nodes, and shortlistWait the part of it available
	// for selecting the queues.
	examineTimeout = 1800 * time.Millisecond
	shortlistWait  = 900 * time.Millisecond
	// searchedObjectsMax is how many objects one rule examines.
	searchedObjectsMax = 1000
)

// Status reports the state of the cluster. See resource.Status.
type Status interface {
	Status(ctx context.Context, maxQueues int) (api.Status, error)
	Figures(ctx context.Context) []api.NodeInfo
}

// History has the statistics of objects. See resource.History.
type History interface {
	Trends(ctx context.Context, refs []api.ObjectRef, r api.Ranges) []api.Trends
	Rank(ctx context.Context, column string) map[mq.QueueID]float64
}

// Doctor collects the State of a cluster and diagnoses it. It works only during requests, and is safe
// for concurrent use.
type Doctor struct {
	Clock    wallclock.Reading
	Status   Status
	History  History
	Messages Messages
	Links    Links       // may be nil
	Clients  Clients     // may be nil
	Storage  Storage     // may be nil
	Past     func() Past // may be nil

	ClientErrors ClientErrors // may be nil

	shortlists shortlistCache
	samples    sampleCache
}

// Examine diagnoses the cluster and the queues that an operator sees: those of one vhost, or of all if
// vhost is empty.
func (d *Doctor) Examine(ctx context.Context, v role.View, vhost string) (Report, error) {
	ctx, cancel := context.WithTimeout(ctx, examineTimeout)
	defer cancel()
	infos := make(chan []api.NodeInfo, 1)
	go func() { infos <- d.Status.Figures(ctx) }()
	links := make(chan []api.LinkStatus, 1)
	go func() { links <- d.listLinks(ctx) }()
	addStorage := d.askStorage(ctx, v, vhost)

	var vhosts []string
	for h := range v.VHosts() {
		if isInScope(v, vhost, h.Name) {
			vhosts = append(vhosts, h.Name)
		}
	}
	s := &State{Now: d.Clock.Now(), Monitor: v.Visibility.Monitors(), QueueCount: v.Unfiltered().QueueCount()}
	if vhost != "" || !v.Visibility.User.Has("administrator") {
		s.QueueCount = countQueues(v, vhosts)
	}
	s.QueuesOf = visibleQueuesOf(v, vhost)
	s.Acceptances = AcceptancesOf(v, s.Now)
	silentGroups := d.addTraffic(ctx, s, v, vhosts)
	s.Nodes, s.Links = <-infos, visibleLinks(<-links, v, vhost)
	addStorage(s)
	if d.ClientErrors != nil {
		s.ClientErrors = d.ClientErrors.RecentClientErrors(v, vhost)
	}

	st, err := d.Status.Status(ctx, 0) // queried last, so that a node that has failed meanwhile counts as down
	if err != nil {
		return Report{}, err
	}
	s.Members, s.Groups, s.Replicas = st.Members, st.Groups, st.Replicas
	s.FeatureLevel, s.LevelHeld, s.Standby = st.Level, st.LevelHeld, st.Standby
	s.Past = d.pastOf(v, vhost)
	s.HasMismatch = v.Mismatch() != ""
	if s.metadataMajorityLost() { // the queue statistics predate the outage
		s.dropTraffic()
		s.Incomplete = false
	} else {
		var allStalls bool
		s.Stalls, allStalls = visibleStalls(s.Nodes, v, vhost)
		d.hideKeys(ctx, s.Stalls, v)
		for _, x := range s.Stalls {
			s.notePaused(v, Name{x.VHost, x.Name})
		}
		d.addFruitless(ctx, s, v.Unfiltered())
		s.addUnavailableQueues()
		// A group without a leader has a finding of its own.
		isSilent := func(id mq.GroupID) bool {
			return !slices.ContainsFunc(s.groupStates(), func(g groupState) bool { return g.ID == uint64(id) && !s.hasLeader(&g) })
		}
		s.Incomplete = s.Incomplete || !allStalls || slices.ContainsFunc(silentGroups, isSilent) ||
			slices.ContainsFunc(s.Links, func(l api.LinkStatus) bool { return l.State == api.LinkUnknown })
	}
	r := Diagnose(s)
	s.Holders = d.findHolders(ctx, r.Findings, v, vhost)
	if len(s.Holders) > 0 {
		r = Diagnose(s)
	}
	if s.Monitor {
		r.Aliases = map[string]string{}
		for _, n := range v.Nodes() {
			r.Aliases[anonymousName(n)] = n.Name
		}
	}
	return r, nil
}

// Outage returns an anonymous Report if this node cannot reach a majority of the cluster. No login can be
// verified then, so the Report has no names: only the number of members, and how long each has been unreachable.
func (d *Doctor) Outage(ctx context.Context, v *meta.View) (r Report, lost bool) {
	st, err := d.Status.Status(ctx, 0)
	s := &State{Monitor: true, Members: st.Members, Groups: st.Groups}
	if err != nil || !s.metadataMajorityLost() {
		return Report{}, false
	}
	findings := s.majorityFindings()
	for _, m := range s.Members {
		if n := v.NodeByID(mq.NodeID(m.ID)); n != nil && !m.Alive {
			findings = append(findings, s.nodeDownFinding(&api.Member{Name: anonymousName(n), Silent: m.Silent}))
		}
	}
	return Report{
		Level: Critical, Headline: findings[0].Phrase, Tolerance: &Tolerance{Phrase: newPhrase(textToleranceExceeded, Values{})},
		Findings: findings, Queues: []Load{}, Anonymous: true,
	}, true
}

func anonymousName(n *meta.Node) string { return fmt.Sprintf("Member #%d", n.Number) }

func countQueues(v role.View, vhosts []string) (n int) {
	for _, vhost := range vhosts {
		for range v.EachQueue(vhost) {
			n++
		}
	}
	return n
}

// visibleQueuesOf returns a State.QueuesOf for the queues that an operator sees in one vhost, or in all if vhost is
// empty.
func visibleQueuesOf(v role.View, vhost string) func(uint64) iter.Seq[Name] {
	return func(group uint64) iter.Seq[Name] {
		return func(yield func(Name) bool) {
			for q := range v.Unfiltered().QueuesOf(mq.GroupID(group)) {
				if isVisible(v, vhost, q) && !yield(Name{q.VHost, q.Name}) {
					return
				}
			}
		}
	}
}

func isVisible(v role.View, vhost string, q *meta.Queue) bool {
	return q.Role == meta.ClientQueue && (vhost == "" || vhost == q.VHost) && v.Visibility.Queue(q.VHost, q.Name)
}

// addUnavailableQueues adds the queues of the groups that have been without a leader for longer than an
// election.
func (s *State) addUnavailableQueues() {
	for _, id := range s.unavailableGroupIDs() {
		for q := range s.QueuesOf(id) {
			if len(s.Unavailable) < findingsPerKindMax {
				s.Unavailable = append(s.Unavailable, q)
			} else {
				s.MoreUnavailable++
			}
		}
	}
}

// addTraffic adds the queues of the shortlist. It returns the groups whose
// leader reported none of these queues.
func (d *Doctor) addTraffic(ctx context.Context, s *State, v role.View, vhosts []string) (silentGroups []mq.GroupID) {
	list := d.shortlists.get(ctx, func() *shortlist { return d.newShortlist(v.Unfiltered()) })
	if s.Incomplete = list == nil; s.Incomplete {
		return nil
	}
	s.SizeRequests = list.selectSizeRequests(v, vhosts)
	s.Declarations = list.misdeclared.findings(v, vhosts)
	queues := list.selectQueues(v, vhosts)
	s.notePausedAmong(v, vhosts, slices.Concat(list.paused, queues)) // the shortlist may predate a pause
	var refs []api.ObjectRef
	for _, q := range queues {
		refs = append(refs, api.ObjectRef{Kind: api.ObjectQueue, ID: uint64(q.ID)})
	}
	now, window := d.Clock.Now(), api.Range{Age: windowSeconds - api.TickSeconds, Step: api.TickSeconds}
	// Request samples up to one second ago, which all nodes have taken by now.
	r := api.Ranges{At: now, Until: now.Unix() - 1, Lengths: window, Rates: window, Idle: true}
	trends := d.History.Trends(ctx, refs, r)
	s.Queues = make([]Queue, 0, len(queues)) // never reallocated, because toSample points into it
	toSample, responded := map[*meta.Queue]*Queue{}, map[mq.GroupID]bool{}
	for i, rec := range queues {
		_, leaderResponded := trends[i]["consumers"]
		responded[rec.Group] = responded[rec.Group] || leaderResponded || rec.Leaving != nil
		if !leaderResponded {
			continue
		}
		s.Queues = append(s.Queues, newQueueState(rec, trends[i], &r))
		// A queue that has a dead-letter exchange itself is a step of a retry loop.
		_, passesOn := rec.EffectiveArgs().String("x-dead-letter-exchange")
		if q := &s.Queues[len(s.Queues)-1]; list.deadLetterTargets[rec.ID] && !passesOn && q.Consumers == 0 && q.Ready > 0 {
			toSample[rec] = q
		}
	}
	for group, ok := range responded { // a single queue may have been deleted or moved meanwhile
		if _, transient := group.Local(); !ok && !transient { // a transient queue ends with its node
			silentGroups = append(silentGroups, group)
		}
	}
	d.addSamples(ctx, toSample)
	return silentGroups
}

// limitsItself reports whether a queue's arguments or its policy make it drop old messages. An operator policy does not
// count, because it says nothing about the purpose of a queue.
func limitsItself(q *meta.Queue) bool {
	isSet := func(key string) bool {
		_, found := q.Args.Get("x-" + key)
		if !found && q.Policy() != nil {
			_, found = q.Policy().Definition.Get(key)
		}
		return found
	}
	isCapped := arguments.RulesOf(q).DropsHead() && (isSet("max-length") || isSet("max-length-bytes"))
	return isCapped || isSet("message-ttl")
}

// newQueueState converts the statistics of a queue.
func newQueueState(x *meta.Queue, t api.Trends, r *api.Ranges) Queue {
	ready, unacked := t["messages_ready"], t["messages_unacknowledged"]
	_, hasDeadLetterExchange := x.EffectiveArgs().String("x-dead-letter-exchange")
	_, hasTTL := x.EffectiveArgs().Int("x-message-ttl")
	q := Queue{
		Name: Name{x.VHost, x.Name}, WasConsumed: t["deliver"].Now+t["deliver_no_ack"].Now > 0, Delays: hasDeadLetterExchange && hasTTL,
		Consumers: t["consumers"].Now, Ready: ready.Now, Unacked: unacked.Now, IsStream: x.IsStream(), RateLimit: arguments.DeliveryRate(x),
	}
	_, q.IsKeyed = x.EffectiveArgs().String("x-group-header")
	if state := t.State(); state != nil {
		q.Unheld = int64(state.UnackedUnheld)
	}
	if b := t.Backlog(); b != nil {
		q.Trend, q.OldestMs = b.Rate, b.AgeMs
	}
	q.TimeoutMs, _ = x.EffectiveArgs().Int(arguments.ConsumerTimeoutArg)
	var removed mq.Removals // they reveal the TTLs of single messages, and survive a restart
	if counters := t[api.RemovalsName].Removals; counters != nil {
		removed = counters.Removed
	}
	q.Consumed = int64(removed[mq.Acknowledged] + removed[mq.AutoAcked])
	if q.Consumed == 0 && !q.WasConsumed {
		q.IsCache = limitsItself(x) || removed[mq.Expired] > 0
		q.Delays = q.Delays || removed[mq.DeadLettered] > 0
	}
	for i := range min(len(ready.Past), len(unacked.Past)) {
		if ready.Doubt.At(i) != 0 {
			break
		}
		sumCounters := func(names ...string) (n int64) {
			for _, name := range names {
				if c := t[name]; i == 0 {
					n += c.Late
				} else if i <= len(c.Past) {
					n += c.Past[i-1]
				}
			}
			return n
		}
		if x.IsStream() { // its length does not reflect its traffic
			q.Appended = new(*cmp.Or(q.Appended, new(int64(0))) + sumCounters("publish"))
		}
		q.Steps = append(q.Steps, Step{
			Seconds: api.TickSeconds, Ready: ready.Past[i], Unacked: unacked.Past[i], Delivered: sumCounters("deliver", "get"), Acked: sumCounters("ack"),
			Taken: sumCounters("deliver_no_ack", "get_no_ack"), Gets: sumCounters("get", "get_no_ack", "get_empty"), Redelivered: sumCounters("redeliver"),
		})
	}
	if q.Steps != nil {
		q.Steps[0].Seconds = r.At.Sub(time.Unix(r.Until/api.TickSeconds*api.TickSeconds, 0)).Seconds()
	}
	return q
}
