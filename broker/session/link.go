package session

import (
	"crypto/sha256"
	"encoding/binary"

	"warren/broker/session/directreply"
	"warren/mq"
)

// claimOwner returns the owner ID for a user's claims, which keeps the claim windows of users separate.
// Otherwise one user could insert keys into the window of another user's link, and the queue would discard
// that link's messages as duplicates.
func claimOwner(user string) uint64 {
	sum := sha256.Sum256([]byte(user))
	return binary.BigEndian.Uint64(sum[:])
}

// claimOf returns the claim of a publish, or nil if it has none.
func (s *Session) claimOf(p *mq.Publish) *mq.Claim {
	if p.Mark == nil || p.Mark.Claim.Key == [16]byte{} {
		return nil
	}
	p.Mark.Claim.Owner = s.claimOwnerID
	return &p.Mark.Claim
}

func isReply(p *mq.Publish, extraKeys [][]byte) bool {
	return directreply.IsReply(p.Content, extraKeys) && !p.Direct()
}

// exchangeOf returns the exchange that routes a publish. A publish that names its queue directly uses the
// default exchange.
func exchangeOf(p *mq.Publish) []byte {
	if p.Direct() {
		return nil
	}
	return p.Content.Exchange()
}
