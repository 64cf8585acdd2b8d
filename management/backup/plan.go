package backup

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/url"
	"strconv"

	"warren/fsm/fork"
	"warren/fsm/meta"
	"warren/management/api"
	"warren/management/definitions"
)

// Mode selects between an ordinary restore and a rescue.
type Mode uint8

// The values of Mode.
const (
	Automatic  Mode = iota // a rescue if the former primary was backed up after the promotion
	Rescue                 // only what the standby lacked at its promotion
	Everything             // all definitions, and all messages that are not in their queues
)

// ErrNoFork means that a rescue is impossible.
var ErrNoFork = errors.New("this cluster has no record of a promotion that replaced the backup's cluster")

// Post sends a request to the cluster that is being restored, and returns the response. It is called concurrently.
type Post func(path string, body []byte) ([]byte, error)

// Plan decides which parts of a backup a cluster needs. In doubt, it restores a message.
type Plan struct {
	Related bool       // see Answer
	Fork    *fork.Fork // nil unless this is a rescue
	Skipped Skipped

	mode         Mode
	contents     *Contents
	post         Post
	existing     fork.Names
	isConcurrent bool // see Answer
}

// Skipped counts the messages that EachPiece has left out.
type Skipped struct {
	Present int     // they are still in their queues
	Undone  int     // an undo has brought back messages with their content
	Streams int     // their stream still has the backup's last chunk
	Trimmed []Queue // those of these streams that no longer have its first chunk
	Copied  int     // they had reached the standby
	Deleted []Queue // deleted since the promotion, each with the number of messages that had not reached the standby
}

// NewPlan asks a cluster how it is related to a backup. post is nil for a cluster that cannot answer.
func NewPlan(c *Contents, mode Mode, post Post) (_ *Plan, err error) {
	p := &Plan{mode: mode, contents: c, post: post}
	var answer Answer
	if post != nil {
		answer, err = p.ask(Question{Cluster: c.Source.Cluster, History: c.Source.History})
	}
	p.Related, p.existing, p.isConcurrent = answer.Related, answer.Names, answer.Concurrent
	switch {
	case err != nil:
		return nil, err
	case answer.Fork == nil && mode == Rescue:
		return nil, ErrNoFork
	case answer.Fork == nil || mode == Everything:
		return p, nil
	}
	f, err := fork.Parse(answer.Fork)
	if err != nil {
		return nil, fmt.Errorf("the record of the promotion is malformed: %w", err)
	}
	if mode == Rescue || c.Source.Role == meta.SiteSuperseded || c.DataMs() > f.PromotedMs {
		p.Fork = f
	}
	return p, nil
}

func (p *Plan) ask(q Question) (a Answer, _ error) {
	request, _ := json.Marshal(q) // always encodable
	response, err := p.post(api.ComparePath, request)
	if err != nil {
		return a, err
	}
	err = json.Unmarshal(response, &a)
	return a, err
}

// holds reports which messages are still in their queues.
func (p *Plan) holds(messages []fork.Message) ([]bool, error) {
	a, err := p.ask(Question{Messages: fork.AppendMessages(nil, messages)})
	if err == nil && len(a.Held) != len(messages) {
		err = fmt.Errorf("the node has compared %d of %d messages", len(a.Held), len(messages))
	}
	return a.Held, err
}

// UploadPath returns the path to which the pieces must be sent. With force, length limits may drop messages.
func (p *Plan) UploadPath(force bool) string {
	query := url.Values{RescueParameter: {strconv.FormatBool(p.Fork != nil)}, CheckParameter: {strconv.FormatBool(!force)}}
	return api.RestorePath + "?" + query.Encode()
}

// RescueDefinitions returns the definitions that a rescue imports. See definitions.Rescue for the arguments.
func (p *Plan) RescueDefinitions(vhost *string, queues []string) ([]byte, error) {
	r := definitions.Rescue{AtFork: p.Fork.Names, Now: p.existing, VHost: vhost, Queues: queues}
	return r.Select(p.contents.Definitions)
}

// wasDeleted reports whether the target of a queue's messages was deleted after the promotion.
func (p *Plan) wasDeleted(q *Queue) bool {
	r := definitions.Rescue{AtFork: p.Fork.Names, Now: p.existing}
	switch {
	case r.WasDeleted(fork.VHostName(q.VHost)):
		return true
	case q.Kind.IsQueueOrStream():
		return r.WasDeleted(fork.QueueName(q.VHost, q.Name))
	}
	return q.Kind != KindMQTT && r.WasDeleted(fork.ExchangeName(q.VHost, q.Name))
}
