package integration

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"warren/fsm/meta"
	"warren/internal/simtime"
	"warren/management/api"
	"warren/management/diagnosis"
	"warren/management/managementtest"
	"warren/management/role"
	"warren/mq"
)

// fakeCluster reports queueTrends for every queue.
type fakeCluster struct {
	managementtest.Node
	queueTrends               api.Trends
	rankDelay                 time.Duration
	progress                  api.Progress
	rankCalls, examinedQueues atomic.Int64
}

func (c *fakeCluster) Rank(context.Context, string) map[mq.QueueID]float64 {
	c.rankCalls.Add(1)
	time.Sleep(c.rankDelay)
	ranks := map[mq.QueueID]float64{}
	for q := range c.View().AllQueues() {
		ranks[q.ID] = 1
	}
	return ranks
}

func (c *fakeCluster) Trends(_ context.Context, refs []api.ObjectRef, _ api.Ranges) (trends []api.Trends) {
	for range refs {
		c.examinedQueues.Add(1)
		trends = append(trends, c.queueTrends)
	}
	return trends
}

func (c *fakeCluster) Figures(ctx context.Context) []api.NodeInfo {
	nodes := c.Node.Figures(ctx)
	nodes[0].Progress = c.progress
	return nodes
}

func newCluster(queues ...string) (*fakeCluster, *diagnosis.Doctor) {
	c := &fakeCluster{queueTrends: api.Trends{"consumers": {}, "messages_ready": {Now: 5000}}}
	c.Counts.NodeID, c.Counts.Groups = "a1", []api.GroupStats{{Group: 0}, {Group: 1}}
	c.Cluster = api.Status{Members: []api.Member{{ID: "a1", Name: "node1", Alive: true}}, Groups: []api.Group{{ID: 1, Leader: "a1", Replicas: []string{"a1"}}}}
	c.Bootstrap()
	for _, name := range queues {
		c.DeclareIn(name, 1)
	}
	return c, &diagnosis.Doctor{Status: c, History: c, Messages: c}
}

// collectFindings returns the kind and the object of each finding.
func collectFindings(t *testing.T, c *fakeCluster, d *diagnosis.Doctor, user, tag, vhost string) (findings []string) {
	t.Helper()
	visibility := &role.Visibility{View: c.View(), User: &mq.User{Name: user, Tags: []string{tag}}, MayUse: c.MayUse, ContextErr: t.Context().Err}
	r, err := d.Examine(t.Context(), visibility.FilteredView(), vhost)
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range r.Findings {
		findings = append(findings, strings.TrimSpace(fmt.Sprint(f.Kind, " ", f.Object)))
	}
	return findings
}

func wantFindings(t *testing.T, got []string, want ...string) {
	t.Helper()
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestFindingsFilteredByRoleAndVHost(t *testing.T) {
	c, d := newCluster("own", "dead")
	c.Apply(meta.QueueDeclare{VHost: "/", Name: "secret", Durable: true, Group: 1, Args: mq.Table{
		{Key: "x-dead-letter-exchange", Value: ""}, {Key: "x-dead-letter-routing-key", Value: "dead"},
	}})
	d.Past = func() diagnosis.Past {
		lost := diagnosis.Loss{Name: diagnosis.Name{VHost: "/", Name: "amq.topic"}, IsExchange: true, Reason: "unroutable", Level: diagnosis.Notice}
		lost.VHostVersion = c.View().VHostVersion("/")
		inFormerVHost := lost
		inFormerVHost.VHostVersion++
		return diagnosis.Past{Losses: []diagnosis.Loss{lost, inFormerVHost}}
	}
	c.Sample = api.MessageSample{Messages: 20, DeadLetters: 20}
	c.Apply(meta.UserPut{Name: "ann"})
	c.Apply(meta.PermissionSet{User: "ann", VHost: "/", Read: "own"})
	wantFindings(t, collectFindings(t, c, d, "guest", "administrator", ""), "no_consumer own", "no_consumer secret", "unroutable amq.topic", "dead_letters dead")
	wantFindings(t, collectFindings(t, c, d, "guest", "administrator", "other"))
	wantFindings(t, collectFindings(t, c, d, "ann", "restricted-management", ""), "no_consumer own")
	wantFindings(t, collectFindings(t, c, d, "stranger", "monitoring", ""))

	c.queueTrends, c.Cluster.Groups[0].Replicas = nil, []string{"a1", "b", "c"}
	wantFindings(t, collectFindings(t, c, d, "ann", "restricted-management", ""), "queue_unavailable own")
	wantFindings(t, collectFindings(t, c, d, "ann", "management", ""), "queue_unavailable dead", "queue_unavailable own", "queue_unavailable secret", "unroutable amq.topic")
}

func TestFindingsFromSamples(t *testing.T) {
	c, d := newCluster("q")
	constantTrend := api.Trend{Now: 10, Past: slices.Repeat([]int64{10}, 12)}
	c.queueTrends = api.Trends{"consumers": {Now: 1}, "messages_ready": constantTrend, "messages_unacknowledged": {Past: make([]int64, 12)}}
	wantFindings(t, collectFindings(t, c, d, "guest", "administrator", ""), "stuck_consumers q")
	c.queueTrends["ack"] = api.Trend{Late: 1} // since the latest sample
	wantFindings(t, collectFindings(t, c, d, "guest", "administrator", ""))
	c.queueTrends["consumers"] = api.Trend{Now: 1, State: &api.QueueState{Backlog: &api.Backlog{Trend: api.Growing, Rate: 4}}}
	wantFindings(t, collectFindings(t, c, d, "guest", "administrator", ""), "falling_behind q")
}

func TestShortlistSharedAndBounded(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		c, d := newCluster()
		for i := range 2000 {
			c.DeclareIn(fmt.Sprint(i), 1)
		}
		for range 2 {
			collectFindings(t, c, d, "guest", "administrator", "")
		}
		time.Sleep(time.Hour)
		if ranks, examined := c.rankCalls.Load(), c.examinedQueues.Load(); ranks != 5 || examined != 2*500 {
			t.Errorf("two requests and an idle hour took %d rankings and examined %d queues, want 5 and 1000", ranks, examined)
		}
	})
}

func TestSlowRankingServesNextRequest(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		c, d := newCluster("q")
		c.rankDelay = 1500 * time.Millisecond
		wantFindings(t, collectFindings(t, c, d, "guest", "administrator", ""), "incomplete")
		time.Sleep(5 * time.Second)
		wantFindings(t, collectFindings(t, c, d, "guest", "administrator", ""), "no_consumer q")
		time.Sleep(c.rankDelay)
	})
}

func TestLostMajorityHidesQueueFindings(t *testing.T) {
	c, d := newCluster("q")
	c.Cluster.Groups = append(c.Cluster.Groups, api.Group{Replicas: []string{"a1", "b", "c"}})
	wantFindings(t, collectFindings(t, c, d, "guest", "administrator", ""), "majority_lost")
}

func TestLinkFindingsFilteredByRoleAndVHost(t *testing.T) {
	c, d := newCluster()
	d.Links = &managementtest.Links{All: []api.LinkStatus{
		{ID: api.LinkID{Kind: "shovel", VHost: "/", Name: "orders"}, State: api.LinkTerminated, Since: time.Now().Add(-time.Hour), Reason: "EOF"},
	}}
	wantFindings(t, collectFindings(t, c, d, "guest", "administrator", ""), "link_down orders")
	wantFindings(t, collectFindings(t, c, d, "guest", "administrator", "other"))
	wantFindings(t, collectFindings(t, c, d, "guest", "management", ""))
}

func TestDestinationOfDeadLettersIsJudgedByItsMessages(t *testing.T) {
	c, d := newCluster("reports")
	c.Apply(meta.QueueDeclare{VHost: "/", Name: "wait", Durable: true, Group: 1, Args: mq.Table{
		{Key: "x-dead-letter-exchange", Value: ""}, {Key: "x-dead-letter-routing-key", Value: "reports"}, {Key: "x-message-ttl", Value: int32(5)},
	}})
	c.Sample = api.MessageSample{Messages: 20}
	wantFindings(t, collectFindings(t, c, d, "guest", "administrator", ""), "no_consumer reports")
	c.Sample.DeadLetters, c.queueTrends["messages_ready"] = 20, api.Trend{Now: 6000}
	wantFindings(t, collectFindings(t, c, d, "guest", "administrator", ""), "dead_letters reports")
}

func TestMissingFactsAreReported(t *testing.T) {
	for name, change := range map[string]func(*fakeCluster, *diagnosis.Doctor){
		"a leader does not respond": func(c *fakeCluster, _ *diagnosis.Doctor) { c.queueTrends = nil },
		"a node omits stalls":       func(c *fakeCluster, _ *diagnosis.Doctor) { c.progress.StallsOmitted = 1 },
		"the node of a link does not respond": func(_ *fakeCluster, d *diagnosis.Doctor) {
			d.Links = &managementtest.Links{All: []api.LinkStatus{{ID: api.LinkID{Kind: "shovel", VHost: "/"}, State: api.LinkUnknown, Reason: "its node does not respond"}}}
		},
	} {
		t.Run(name, func(t *testing.T) {
			c, d := newCluster("q")
			c.queueTrends["messages_ready"] = api.Trend{Now: 1}
			change(c, d)
			wantFindings(t, collectFindings(t, c, d, "guest", "administrator", ""), "incomplete")
		})
	}
}

func TestStallsAndSizeRequestsFilteredByRoleAndVHost(t *testing.T) {
	c, d := newCluster()
	c.queueTrends["messages_ready"] = api.Trend{}
	for _, name := range []string{"own", "secret"} {
		c.Apply(meta.QueueDeclare{VHost: "/", Name: name, Durable: true, Group: 1, Args: mq.Table{{Key: "x-quorum-initial-group-size", Value: int32(3)}}})
		c.progress.Stalls = append(c.progress.Stalls, api.Stall{Kind: api.StallDeadLetters, VHost: "/", Name: name})
	}
	c.Apply(meta.UserPut{Name: "ann"})
	c.Apply(meta.PermissionSet{User: "ann", VHost: "/", Read: "own"})
	wantFindings(t, collectFindings(t, c, d, "guest", "administrator", ""), "handover_stalled own", "handover_stalled secret", "replicas_requested")
	wantFindings(t, collectFindings(t, c, d, "guest", "administrator", "other"))
	wantFindings(t, collectFindings(t, c, d, "stranger", "monitoring", ""))
	ann := &role.Visibility{View: c.View(), User: &mq.User{Name: "ann", Tags: []string{"restricted-management"}}, MayUse: c.MayUse, ContextErr: t.Context().Err}
	r, err := d.Examine(t.Context(), ann.FilteredView(), "")
	if text := fmt.Sprint(r); err != nil || strings.Contains(text, "secret") || !strings.Contains(text, "This concerns 1 queue: own") {
		t.Errorf("a restricted user got %s, %v", text, err)
	}
}

func TestTargetGroupSizeAboveTheReplicasIsReported(t *testing.T) {
	c, d := newCluster()
	c.queueTrends["messages_ready"] = api.Trend{}
	c.Apply(meta.QueueDeclare{VHost: "/", Name: "q", Durable: true, Group: 1})
	c.Apply(meta.PolicySet{Policy: meta.Policy{VHost: "/", Name: "p", Pattern: "q", ApplyTo: "queues", Definition: mq.Table{{Key: "target-group-size", Value: int64(5)}}}})
	wantFindings(t, collectFindings(t, c, d, "guest", "administrator", ""), "replicas_requested")
}
