package standby

import (
	"encoding/binary"
	"io"
	"time"

	"warren/broker/peer"
	"warren/fsm/lineage"
	"warren/fsm/meta"
	"warren/mq"
)

// A request to the feed is JSON. A response is a sequence of frames, each with a u32 size: a reply in JSON, the
// pieces of its body, and an empty frame. Later versions may add fields. They may change the body only together
// with the feature level, which a standby checks first.

const (
	// RequestBytesMax limits a request. The largest lists the queues of one group.
	RequestBytesMax = 16 << 20
	replyBytesMax   = 1 << 20
	// stallTimeout is how long the other cluster may be silent during a response.
	stallTimeout = 15 * time.Second
)

// The operations of the feed.
const (
	opHello     = "hello"
	opCut       = "cut"       // the body has the changes of the definitions
	opImages    = "images"    // the body has the records of a capture's images
	opMessages  = "messages"  // the body has the records of the wanted messages
	opAccept    = "accept"    // accepts the offer of a handover
	opComplete  = "complete"  // reports that the last round of a handover is committed
	opSupersede = "supersede" // reports a promotion
	opUnpair    = "unpair"    // reports the end of the pairing
)

type request struct {
	Op      string
	Cluster string // the sender's ID
	History string
	Level   int
	Pairing uint64 `json:",omitempty"` // see state

	Recipient string  `json:",omitempty"` // if set, the ID of the only cluster that may answer
	Report    *report `json:",omitempty"` // opHello and opSupersede
	Describe  string  `json:",omitempty"` // opHello: asks for the members; see MemberQuery.URL

	Index     uint64                `json:",omitempty"` // opCut: that of the last cut, or 0
	Position  lineage.Position      `json:",omitzero"`  // opCut: that of the definitions that the sender has
	Cursors   map[mq.GroupID]Cursor `json:",omitempty"` // opCut
	Capture   peer.CaptureRef       `json:",omitzero"`  // opImages and opMessages
	Wants     []byte                `json:",omitempty"` // opMessages
	URLs      []string              `json:",omitempty"` // opAccept
	AllowHTTP bool                  `json:",omitempty"` // opAccept: the sender follows over plain HTTP
	Revision  uint64                `json:",omitempty"` // opComplete
}

type reply struct {
	Error string   `json:",omitempty"`
	Site  peerSite // before the operation
	Cut   *cut     `json:",omitempty"` // nil if the sender cannot follow Site
	Bytes int64    `json:",omitempty"` // the estimated size of the body
}

// peerSite is what a cluster tells another about its state.
type peerSite struct {
	Cluster, History    string
	Origin, Name        string // see meta.InheritOrigin
	Level               int
	Role                meta.SiteRole
	Revision, Handovers uint64
	Offered             bool
	Successor           string
	FinalRevision       uint64 // see state
	Test                bool   `json:",omitempty"`

	Node     mq.NodeID // that has answered
	Unpaired bool      `json:",omitempty"` // it has ended the sender's pairing, and has ignored the request
	// These answer request.Describe.
	Members    []Member `json:",omitempty"`
	Leaderless int      `json:",omitempty"` // Raft groups
}

func peerSiteOf(v *meta.View) peerSite {
	st := stateOf(v)
	return peerSite{
		Cluster:       v.ClusterID(),
		History:       historyOf(v),
		Origin:        v.OriginID(),
		Level:         v.Level(),
		Role:          st.Role,
		Revision:      st.Revision,
		Handovers:     st.Handovers,
		Offered:       st.Offered,
		Successor:     st.Successor,
		FinalRevision: st.FinalRevision,
		Test:          st.Test,
	}
}

// checkFollower returns why a cluster with a history and a feature level cannot follow p, or nil.
func (p *peerSite) checkFollower(history string, level int) error {
	switch {
	case p.Level > level:
		return refuse("the primary has feature level %d, and this cluster only %d: upgrade this cluster, and run release_feature_level if its level is held", p.Level, level)
	case p.Role != meta.SitePrimary && p.Role != meta.SiteStopping && p.Role != meta.SiteStopped:
		return refuse("the other cluster is not a primary: its role is %q", p.Role)
	case p.Test:
		return refuse("the other cluster was promoted only for a test")
	case p.History != history:
		return refuse("%v", errOtherHistory)
	}
	return nil
}

func writeFrame(w io.Writer, b []byte) error {
	if _, err := w.Write(binary.BigEndian.AppendUint32(nil, uint32(len(b)))); err != nil {
		return err
	}
	_, err := w.Write(b)
	return err
}
