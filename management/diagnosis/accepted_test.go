package diagnosis

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"warren/fsm/acceptance"
	"warren/management/role"
)

func accepting(targets ...acceptance.Target) *Acceptances {
	var records []*acceptance.Record
	for _, t := range targets {
		records = append(records, &acceptance.Record{Target: t})
	}
	return indexAcceptances(role.View{}, records)
}

func TestCostlyPatternIsRefused(t *testing.T) {
	for pattern, isAllowed := range map[string]bool{
		`(.?){900}(.*){100}Q1`: false,
		`^(?!(.?){900})`:       false,
		`\pL{50}`:              false,
		`^job-[0-9a-f]{64}$`:   true,
		`^(?!amq\.)`:           true,
		strings.Repeat("x", acceptanceTextBytesMax): true,
	} {
		req := AcceptRequest{Target: acceptance.Target{Kind: string(NoConsumer), Pattern: pattern}}
		if err := req.check(); (err == nil) != isAllowed {
			t.Errorf("%s: %v", pattern, err)
		}
	}
}

func TestPatternsOfOneVHostHaveBoundedWork(t *testing.T) {
	targets := []acceptance.Target{{Kind: string(NoConsumer), VHost: "other", Pattern: `^logs\.`}}
	for i := range acceptancesPerVHostMax {
		targets = append(targets, acceptance.Target{Kind: string(NoConsumer), VHost: "/", Pattern: fmt.Sprint("(.?){90}Q", i)})
	}
	a, long := accepting(targets...), strings.Repeat("x", 245)

	if !a.Covers(NoConsumer, "/", long+"Q1") {
		t.Error("the first name is not covered")
	}
	for i := range 20 {
		a.Covers(NoConsumer, "/", fmt.Sprint(long, i))
	}
	if a.Covers(NoConsumer, "/", long+"Q2") {
		t.Error("the patterns still match after their share of the work")
	}
	if !a.Covers(NoConsumer, "other", "logs.a") || !a.Covers(NoConsumer, "/", long+"Q1") {
		t.Error("another vhost, or a known name, is no longer covered")
	}
}

func TestRefusedAcceptanceIsOneLine(t *testing.T) {
	for _, target := range []acceptance.Target{{Kind: "x\nFAKE"}, {Kind: string(NoConsumer), Pattern: "(\nFAKE"}} {
		req := AcceptRequest{Target: target}
		if err := req.check(); err == nil || strings.Contains(err.Error(), "\n") {
			t.Errorf("%q: %q", target, err)
		}
	}
}

func refusedPublish(client, cause string, now time.Time) ClientError {
	return ClientError{Reason: PreconditionFailed, Action: "basic.publish", Client: client, Cause: cause, Count: 1, First: now, Last: now, Level: Warning}
}

func TestIDAcceptsOnlyItsError(t *testing.T) {
	now := time.Now()
	accepted := refusedPublish("app", "size 1001", now)
	a := accepting(acceptance.Target{Kind: string(FailingClient), Object: accepted.finding().ErrorID})

	elsewhere := accepted
	elsewhere.VHost = "other"
	for e, want := range map[ClientError]bool{
		refusedPublish("app", "size 2002", now):          true,
		refusedPublish("app", "invalid expiration", now): false,
		refusedPublish("ann", "size 1001", now):          false,
		elsewhere:                                        false,
	} {
		if a.CoversError(&e) != want {
			t.Errorf("%+v is accepted: %t", e, !want)
		}
	}
}

func TestFloodOfOneClientHasFewFindings(t *testing.T) {
	s := State{Now: time.Now()}
	for i := range 700 {
		s.ClientErrors = append(s.ClientErrors, refusedPublish("flood", fmt.Sprint("no exchange ", i), s.Now))
	}
	s.ClientErrors = append(s.ClientErrors, refusedPublish("app", "no exchange", s.Now))

	findings := s.clientErrorFindings()
	if len(findings) != findingsPerClientMax+2 || findings[1].Object != "app" {
		t.Fatalf("%d findings, the second about %s", len(findings), findings[1].Object)
	}
	if last := findings[len(findings)-1]; last.Level != Warning || !strings.Contains(last.Text, "697 more") {
		t.Errorf("the last finding is %+v", last)
	}
}
