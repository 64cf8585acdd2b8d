package envelope

import "slices"

// outcome is what happens to a new client that connects, subscribes and publishes.
type outcome string

const (
	served      outcome = "served"
	unconfirmed outcome = "left without confirms"
	refused     outcome = "refused"
)

// experience is what the clients of one node see.
type experience struct {
	newClient outcome
	blocked   bool // a publisher that connected earlier has received connection.blocked
}

func (e experience) isServed() bool { return e.newClient == served && !e.blocked }

func (e experience) isUnserved() bool { return !e.isServed() }

func (e experience) publishersWait() bool { return e.blocked || e.newClient == unconfirmed }

func (e experience) String() string {
	if e.blocked {
		return "publishers are blocked and new clients are " + string(e.newClient)
	}
	return "new clients are " + string(e.newClient)
}

// answer is the result of a health check.
type answer string

const (
	passes, fails, silent answer = "passes", "fails", "does not respond"
	passesOrFails         answer = "passes or fails"
)

func (a answer) allows(got answer) bool { return got == a || a == passesOrFails && got != silent }

// healthCheck is an HTTP path or a command of ctl, with the answer that agrees with the experience of the node's own
// clients, and of those of all nodes.
type healthCheck struct {
	name string
	want func(own experience, all []experience) answer
}

const clusterAlarmsPath = "/api/health/checks/alarms"

var healthChecks = []healthCheck{
	{"/healthz", wantLiveness},
	{"/readyz", wantReadiness},
	{"/api/health/checks/local-alarms", wantLocalAlarms},
	{clusterAlarmsPath, wantAlarms},
	{"/api/health/checks/ready-to-serve-clients", wantAdmission},
	{"/api/health/checks/below-node-connection-limit", wantAdmission},
	{"/api/health/checks/is-in-service", wantService},
	{"/api/aliveness-test/%2F", wantService},
	{"check_running", wantLiveness},
	{"check_local_alarms", wantLocalAlarms},
	{"doctor", wantFinding},
}

func wantLiveness(experience, []experience) answer { return passes }

// wantReadiness keeps nodes ready that are all equally ill, so that consumers can reach them.
func wantReadiness(own experience, all []experience) answer {
	switch {
	case own.isServed():
		return passes
	case slices.ContainsFunc(all, experience.isServed):
		return fails
	case slices.ContainsFunc(all, func(other experience) bool { return other != own }):
		return passesOrFails
	}
	return passes
}

func wantLocalAlarms(own experience, _ []experience) answer {
	return wantAlarms(own, []experience{own})
}

func wantAlarms(_ experience, all []experience) answer {
	switch {
	case slices.ContainsFunc(all, experience.publishersWait):
		return fails
	case slices.ContainsFunc(all, experience.isUnserved):
		return passesOrFails
	}
	return passes
}

func wantAdmission(own experience, all []experience) answer {
	if own.newClient == refused {
		return fails
	}
	return wantService(own, all)
}

// wantService is for checks that an alarm does not fail in RabbitMQ.
func wantService(own experience, _ []experience) answer {
	if own.isServed() {
		return passes
	}
	return passesOrFails
}

// wantFinding allows warnings while clients are served, for example about a backlog.
func wantFinding(_ experience, all []experience) answer {
	if slices.ContainsFunc(all, experience.isUnserved) {
		return fails
	}
	return passesOrFails
}
