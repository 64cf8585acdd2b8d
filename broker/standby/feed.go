package standby

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"time"

	"warren/broker/peer"
	"warren/internal/fields"
)

// serveTimeout limits the work before a reply, so that the other cluster learns the reason of a failure.
const serveTimeout = stallTimeout - 3*time.Second

// Serve responds to a request of another cluster, which the caller has authenticated. After an error, the
// response is incomplete.
func (s *Service) Serve(ctx context.Context, encoded []byte, w io.Writer) error {
	var q request
	var r reply
	var body []byte
	err := json.Unmarshal(encoded, &q)
	if err == nil {
		q.makePlain()
		body, err = s.prepareReply(ctx, &q, &r)
	}
	if err != nil {
		r, body = reply{Error: textOf(err)}, nil
	}
	head, err := json.Marshal(r)
	if err != nil {
		return err
	}
	if err := writeFrame(w, head); err != nil {
		return err
	}
	for piece := range slices.Chunk(body, pageBytes) {
		if err := writeFrame(w, piece); err != nil {
			return err
		}
	}
	if r.Error == "" && (q.Op == opImages || q.Op == opMessages) {
		return s.writePages(ctx, q.Capture, w)
	}
	return writeFrame(w, nil)
}

func (s *Service) prepareReply(ctx context.Context, q *request, r *reply) (body []byte, err error) {
	ctx, cancel := context.WithTimeout(ctx, serveTimeout)
	defer cancel()
	if err := q.checkLevel(); err != nil {
		return nil, err
	}
	if q.Op == opImages || q.Op == opMessages {
		r.Bytes, err = s.beginRead(ctx, q)
		return nil, err
	}
	v, err := s.currentView(ctx)
	if err != nil {
		return nil, err
	}
	if q.Recipient != "" && q.Recipient != v.ClusterID() {
		return nil, errOtherCluster
	}
	r.Site = peerSiteOf(v)
	r.Site.Name, r.Site.Node = s.Name(), s.Peers.Self()
	r.Site.Unpaired = hasUnpaired(v, q.Cluster, q.Pairing)
	if r.Site.Unpaired {
		if q.Op == opHello || q.Op == opSupersede || q.Op == opUnpair {
			return nil, nil
		}
		return nil, refuse("the primary has ended the pairing")
	}
	switch q.Op {
	case opHello:
		if q.Describe != "" {
			r.Site.Members, r.Site.Leaderless = s.describeMembers(ctx, v, MemberQuery{URL: q.Describe}), s.countLeaderless(v)
		}
	case opCut:
		if !s.running.Load() {
			return nil, refuse("this node is starting")
		}
		if r.Site.checkFollower(q.History, q.Level) == nil { // otherwise the sender finds the same reason
			r.Cut, body, err = s.cutter.cut(ctx, q, v)
		}
	case opAccept:
		err = s.serveAccept(ctx, q, v)
	case opComplete:
		err = s.serveComplete(ctx, q, v)
	case opSupersede:
		err = s.serveSupersede(ctx, q, v)
	case opUnpair:
		err = s.serveUnpair(ctx, q, v)
	default:
		err = refuse("this version of Warren does not know the request: upgrade this cluster")
	}
	if err != nil {
		return nil, err
	}
	_ = s.storeReport(ctx, q, s.Meta.View()) // the sender repeats it
	return body, nil
}

func (s *Service) beginRead(ctx context.Context, q *request) (bytes int64, _ error) {
	to := s.Peers.ToNode(q.Capture.Node)
	if q.Op == opImages {
		return imagesCall.Send(ctx, to, q.Capture.Number)
	}

	query := messagesQuery{capture: q.Capture.Number}
	if err := fields.Decode(q.Wants, func(c *fields.Codec) { wantsLayout(&query.wants, c) }); err != nil {
		return 0, fmt.Errorf("the wanted messages: %w", err)
	}
	return messagesCall.Send(ctx, to, query)
}

// writePages passes on one page at a time, up to the empty one. A slow reader therefore takes no more memory.
func (s *Service) writePages(ctx context.Context, c peer.CaptureRef, w io.Writer) error {
	for offset := uint64(0); ; {
		page, err := pageCall.Send(ctx, s.Peers.ToNode(c.Node), pageQuery{capture: c.Number, offset: offset})
		if err != nil {
			return err
		}
		if err := writeFrame(w, page); err != nil || len(page) == 0 {
			return err
		}
		offset += uint64(len(page))
	}
}
