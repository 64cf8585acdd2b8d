package ops

import (
	"math/rand/v2"
	"strings"
)

// Response is how an AMQP reader settles a delivery.
type Response byte

// The responses.
const (
	Ack           Response = 'a'
	Nack          Response = 'n'
	Reject        Response = 'r'
	NackRequeue   Response = 'N'
	RejectRequeue Response = 'R'
)

// Requeues reports whether the response has the requeue flag.
func (r Response) Requeues() bool { return r == NackRequeue || r == RejectRequeue }

// ResponseTo returns a reader's response to the delivery with an index.
func (s *Step) ResponseTo(index int) Response {
	if s.Responses == "" {
		return Ack
	}
	return Response(s.Responses[index%len(s.Responses)])
}

// AddResponses makes most of the AMQP readers among steps nack, reject and requeue some deliveries.
func AddResponses(rnd *rand.Rand, steps []*Step) {
	g := generator{rnd}
	for _, s := range steps {
		if s.Op != Read || s.Route != Direct || !g.chance(0.6) {
			continue
		}
		for range pick(g, 1, 2, 3, 7) {
			s.Responses += string(pick(g, Ack, Ack, Nack, Reject, NackRequeue, RejectRequeue))
		}
	}
}

// UnfinishedRequeues returns, for each program, a Tracked reader that ends while it holds messages that it has
// requeued, and the reader that must get them next.
func UnfinishedRequeues(rnd *rand.Rand, programs int) (steps []Step) {
	g := generator{rnd}
	for program := range programs {
		next := Step{Op: Read, Program: program, Async: true, Route: Direct, Start: Tracked, Name: "unfinished", Credit: 10, LastsMs: 200}
		first := next
		first.Credit, first.HoldsRedeliveries = pick(g, 2, 5, 10), true

		// Mostly the first response requeues, because then no earlier update of the offset delays the next one.
		first.Responses = strings.Repeat(string(Ack), pick(g, 0, 0, 0, 2)) + string(pick(g, NackRequeue, RejectRequeue))

		first.Node, next.Node = rnd.IntN(5), rnd.IntN(5)
		steps = append(steps, first, next)
	}
	return steps
}
