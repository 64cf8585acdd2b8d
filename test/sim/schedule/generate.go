package schedule

import (
	"math/rand/v2"
	"slices"

	"warren/internal/tuning"
	"warren/test/harness/fault"
	linkops "warren/test/sim/link/ops"
	mqttops "warren/test/sim/mqtt/ops"
	queueops "warren/test/sim/queue/ops"
	streamops "warren/test/sim/stream/ops"
)

// MixedEvery is the interval between the seeds for which Default mixes all workloads.
const MixedEvery = 20

// profile holds the parameters of the generator that differ between workloads.
type profile struct {
	// A value is drawn uniformly from each list. A mixed schedule has fewer programs, to limit its cost.
	nodes, groups, programs, mixedPrograms, faults []int
	// tuningProbability is the probability that a cluster has small internal limits.
	tuningProbability float64
	// preferredFaults are the fault kinds that make up half of the independent faults.
	preferredFaults []fault.Kind
	// triggerProbability is the probability that an independent fault waits for an event.
	triggerProbability float64
	// longIsolationProbability is the probability that an isolation lasts until the other nodes declare the
	// node down.
	longIsolationProbability float64
}

func profileOf(w Workload) profile {
	switch w {
	case Stream:
		return profile{
			nodes: []int{1, 3, 3, 3, 3, 5}, groups: []int{1}, tuningProbability: 0.7,
			programs: []int{1, 2, 3, 4}, mixedPrograms: []int{1}, faults: []int{0, 1, 2, 2, 3, 4, 5},
			preferredFaults: []fault.Kind{
				fault.Kill, fault.PowerOff, fault.PowerOff, fault.PowerOffAll, fault.PowerOffAll,
				fault.Isolate, fault.LagGroup, fault.ResetLinks, fault.Forget, fault.Grow,
			},
			triggerProbability: 0.25, longIsolationProbability: 0.25,
		}
	case MQTT:
		return profile{
			nodes: []int{1, 3, 3, 3, 3, 3, 3}, groups: []int{2}, tuningProbability: 0.6,
			programs: []int{1, 1, 2}, mixedPrograms: []int{1}, faults: []int{0, 1, 1, 2, 2, 3, 4},
			preferredFaults: []fault.Kind{
				fault.Kill, fault.Kill, fault.PowerOff, fault.Restart, fault.Isolate, fault.Isolate, fault.LagGroup, fault.LagMetadata, fault.Drain,
			},
			triggerProbability: 0.15, longIsolationProbability: 0.3,
		}
	case Link: // the preferred faults are injected into the node that hosts a link
		return profile{
			nodes: []int{1, 3, 3}, groups: []int{2}, tuningProbability: 0.6,
			programs: []int{2, 4, 4}, mixedPrograms: []int{1}, faults: []int{0, 1, 2, 2, 3, 4, 5},
			preferredFaults: []fault.Kind{
				fault.Kill, fault.Kill, fault.PowerOff, fault.Restart, fault.Isolate, fault.Isolate, fault.IsolateInbound, fault.LagMetadata, fault.Drain,
			},
			triggerProbability: 0.2,
		}
	}
	return profile{ // other suites cover network and disk faults well
		nodes: []int{1, 1, 3, 3, 3, 3, 3, 3, 3, 3, 3, 5}, groups: []int{2, 2, 3}, tuningProbability: 0.85,
		programs: []int{1, 4, 4, 6}, mixedPrograms: []int{1, 2}, faults: []int{0, 0, 1, 1, 2, 2, 3, 4},
		preferredFaults: []fault.Kind{
			fault.LagMetadata, fault.LagMetadata, fault.LagGroup, fault.RestartLagging, fault.RestartLagging, fault.Kill, fault.Kill, fault.Restart, fault.Isolate,
		},
	}
}

// generator builds one schedule. Until Generate returns, Steps omits the set-up steps, so that no fault is
// inserted among them.
type generator struct {
	*Schedule
	rnd    *rand.Rand
	queues *queueops.Workload // nil without the queue workload
	// setUpSteps is the number of steps of the set-up, once Steps includes them.
	setUpSteps int
	// kinds holds the three fault kinds that are used after the steps of each workload.
	kinds map[Workload][]fault.Kind
}

// withStream returns a generator for the same schedule with its own random numbers. Its draws leave the rest of
// the schedule unchanged.
func (g *generator) withStream(stream uint64) *generator {
	return &generator{Schedule: g.Schedule, rnd: rand.New(rand.NewPCG(g.Seed, stream))}
}

func (g *generator) chance(p float64) bool { return g.rnd.Float64() < p }

func pick[T any](g *generator, choices ...T) T { return choices[g.rnd.IntN(len(choices))] }

// Default returns the schedule of a seed in the default search, which runs queues and regularly mixes all workloads.
func Default(seed uint64) *Schedule {
	if seed%MixedEvery == 0 {
		return Generate(seed, Queue, Stream, Link)
	}
	return Generate(seed, Queue)
}

// Generate returns the schedule of a seed for the given workloads. The first workload determines the size of
// the first cluster (side 0).
func Generate(seed uint64, workloads ...Workload) *Schedule {
	return generate(seed, workloads...).Schedule
}

func generate(seed uint64, workloads ...Workload) *generator {
	g := &generator{Schedule: &Schedule{Seed: seed}, rnd: rand.New(rand.NewPCG(seed, 0)), kinds: map[Workload][]fault.Kind{}}
	g.addCluster(workloads[0])
	placement := g.withStream(placementStream)
	placement.drawPlacement(workloads[0])
	if slices.Contains(workloads, Stream) {
		streamops.AdjustLimits(g.rnd, &g.Clusters[0].Limits)
	}
	var setUp, deferred []Step
	var lists [][]Step
	for _, w := range workloads {
		programs := pick(g, profileOf(w).programs...)
		if len(workloads) > 1 {
			programs = pick(g, profileOf(w).mixedPrograms...)
		}
		switch w {
		case Queue:
			g.queues = queueops.Generate(g.rnd, g.Clusters[0].Limits, programs)
			g.Clients, g.Lossless, g.QuietMs = g.queues.Clients, g.queues.Lossless, g.queues.QuietMs
			setUp, lists = toSteps(g.queues.SetUp), append(lists, toSteps(g.queues.Steps))
		case Stream:
			streams := streamops.Generate(g.rnd, programs)
			g.Streams, deferred, lists = streams.Programs, toSteps(streams.DuringRestore), append(lists, toSteps(streams.Steps))
		case MQTT:
			mqtt := mqttops.Generate(g.rnd, programs)
			g.MQTT, lists = mqtt.Programs, append(lists, toSteps(mqtt.Steps))
		case Link:
			g.addCluster(Link)
			links := linkops.Generate(g.rnd, programs, len(workloads) == 1)
			g.Links, lists = links.Programs, append(lists, toSteps(links.Steps))
		}
	}
	g.mergeSteps(lists)
	g.addFaults(profileOf(workloads[0]))
	placement.addPlacementFaults()
	if g.queues != nil {
		pauseMs, _ := g.Steps[0].Timing()
		*pauseMs += pick(g, 0, 400) // after this pause, no fault can undo the set-up
	}
	if slices.Equal(workloads, []Workload{Queue}) {
		g.withStream(subscriberStream).targetSubscribers(g.queues)
		g.targetExpiry()
		g.targetFailover()
		g.targetDeliveryControls()
		setUp = append(setUp, g.withStream(pipelineStream).addPipeline(g.queues)...)
		g.withStream(fitnessStream).targetFitness(g.queues)
	}
	g.Steps, g.setUpSteps = slices.Concat(setUp, g.Steps, deferred), len(setUp)
	g.withStream(responsesStream).addStreamResponses()
	if g.queues != nil {
		g.withStream(keysStream).addKeyOrder(g.queues, len(setUp))
	}
	g.withStream(machineStream).addMachineFaults(len(setUp), len(g.Steps)-len(deferred))
	g.withStream(partialStream).addPartialFailure(len(setUp), len(g.Steps)-len(deferred))
	g.withStream(diskPauseStream).addDiskPause(len(setUp), len(g.Steps)-len(deferred))
	g.withStream(volumeStream).addVolumeLoss(len(setUp), len(g.Steps)-len(deferred))
	if g.queues != nil {
		g.withStream(suspensionStream).suspendLeader(g.queues, len(g.Steps)-len(deferred))
	}
	g.withStream(rejoinStream).addRejoins(len(setUp), len(g.Steps)-len(deferred))
	g.withStream(requeuesStream).addUnfinishedRequeues()
	g.withStream(replicationStream).lowerReplicationLimits()
	return g
}

// Portable returns a queue schedule without faults that RabbitMQ can also run.
func Portable(seed uint64) *Schedule {
	w := queueops.Portable(rand.New(rand.NewPCG(seed, 0)))
	return &Schedule{
		Seed: seed, Clusters: []Cluster{{Nodes: 3, Groups: 2}},
		Clients: w.Clients, QuietMs: w.QuietMs, Steps: toSteps(slices.Concat(w.SetUp, w.Steps)),
	}
}

func (g *generator) addCluster(w Workload) {
	p := profileOf(w)
	c := Cluster{Nodes: pick(g, p.nodes...), Groups: pick(g, p.groups...)}
	if g.chance(p.tuningProbability) {
		c.Limits = tuning.Draw(g.rnd)
	}
	g.Clusters = append(g.Clusters, c)
}

func toSteps[S any, P interface {
	*S
	Step
}](steps []S) (pointers []Step) {
	for i := range steps {
		pointers = append(pointers, P(&steps[i]))
	}
	return pointers
}

// mergeSteps sets Steps to the steps of all lists, ordered by the sum of the pauses that precede them in their
// own list. The workloads therefore run at the same time. A synchronous step delays the later steps of all of them.
func (g *generator) mergeSteps(lists [][]Step) {
	nextPause := func(list []Step) *int {
		pauseMs, _ := list[0].Timing()
		return pauseMs
	}
	for len(lists) > 0 {
		g.rnd.Shuffle(len(lists), func(i, j int) { lists[i], lists[j] = lists[j], lists[i] }) // breaks ties
		slices.SortStableFunc(lists, func(a, b []Step) int { return *nextPause(a) - *nextPause(b) })
		for _, other := range lists[1:] {
			*nextPause(other) -= *nextPause(lists[0])
		}
		g.Steps, lists[0] = append(g.Steps, lists[0][0]), lists[0][1:]
		lists = slices.DeleteFunc(lists, func(list []Step) bool { return len(list) == 0 })
	}
}
