package ops

import (
	"maps"
	"math/rand/v2"
	"regexp"
	"slices"
)

const (
	// GroupHeader is the header by which the generated queues order their messages.
	GroupHeader = "group"
	// NoGroup in Message.Groups stands for a message without that header.
	NoGroup = '-'
)

// orderableQueueName matches the queues of the random programs and the stages of a Pipeline.
var orderableQueueName = regexp.MustCompile(`^(q|stage\.)\d$`)

func (g *generator) randomGroups() string {
	return pick(g, "a", "b", "ab", "aab", "aaaab", "abc", "a-", "aa-b", "-")
}

// OrderByKey adds x-group-header to most queues of the random programs and pipelines that steps belong to, and
// gives the messages keys. The queues keep their other features.
func (w *Workload) OrderByKey(rnd *rand.Rand, steps []*Step) {
	type queue struct {
		vhost int
		name  string
	}
	g, keyed := &generator{rnd: rnd}, map[queue]bool{}
	for _, s := range steps {
		switch q := (queue{w.Clients[s.Client].VHost, s.Queue}); {
		case s.Op == Publish:
			s.Message.Groups = g.randomGroups()
		case s.Op == DeclareQueue && orderableQueueName.MatchString(s.Queue) && s.Args["x-max-priority"] == nil && s.Args["x-single-active-consumer"] == nil:
			if _, drawn := keyed[q]; !drawn {
				keyed[q] = g.chance(0.8)
			}
			if keyed[q] {
				args := Table{"x-group-header": GroupHeader}
				maps.Copy(args, s.Args) // steps share their tables
				s.Args = args
			}
		}
	}
}

// KeyedWorkers adds a program, and returns steps in which a worker on each of three nodes holds, returns and
// acknowledges the messages of a few keys around a change of leader.
func (w *Workload) KeyedWorkers(rnd *rand.Rand) LeaderScenario {
	const queue, workers = "keyed", 3
	g := &generator{rnd: rnd}
	program, first := w.newProgram()
	args := pick(g, Table{}, Table{}, Table{"x-queue-type": "quorum"}, Table{"x-delayed-retry-type": "all", "x-delayed-retry-min": 300})
	args["x-group-header"] = GroupHeader
	publish := Step{Op: Publish, Client: first, Key: queue, Count: 12, Message: Message{Bytes: 16, Groups: pick(g, "aabbcc", "aab-", "aaab", "abc")}}
	s := LeaderScenario{Program: program, Queue: queue, Before: []Step{{Op: DeclareQueue, Client: first, Queue: queue, Args: args}}}
	for client := first; client < first+workers; client++ {
		s.Before = append(s.Before, Step{Op: Qos, Client: client, Count: pick(g, 0, 0, 1, 2)}, Step{Op: Consume, Client: client, Queue: queue, Settlements: []Settlement{Hold}})
	}
	settle := func(pauseMs int, choices ...Settlement) (steps []Step) {
		for _, worker := range rnd.Perm(workers) {
			steps = append(steps, Step{Op: Settle, Client: first + worker, PauseMs: pick(g, 0, 20), Count: 1, Settlements: []Settlement{pick(g, choices...)}})
		}
		steps[0].PauseMs += pauseMs
		return steps
	}
	// The first messages are held for a while before the fault, because only then can the model require progress.
	s.Before = slices.Concat(s.Before, []Step{publish}, settle(1200, Ack), settle(20, Ack, Requeue, Fail))
	s.After = slices.Concat(settle(0, Ack, Ack, Reject), settle(pick(g, 100, 3000), Ack, Requeue), []Step{publish}, settle(0, Ack))
	return s
}
