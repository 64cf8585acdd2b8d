package report

import (
	"context"

	"warren/frontend"
	"warren/management/api"
	"warren/node/peers"
)

const listSessions = peers.List[api.Session](peers.Sessions)

// Sessions returns the sessions of an AMQP 1.0 connection on any node.
func (cs *Clients) Sessions(ctx context.Context, c api.Connection) ([]api.Session, error) {
	if c.NodeID == cs.ID {
		return cs.localSessions(c.Name), nil
	}
	return listSessions.Fetch(ctx, cs.Peers, c.NodeID, peers.Filter{Connection: c.Name})
}

func (cs *Clients) localSessions(connection string) (all []api.Session) {
	for _, s := range cs.Frontend.Sessions(connection) {
		session := api.Session{
			ChannelNumber: s.Number, HandleMax: s.HandleMax, NextIncomingID: s.NextIncomingID, IncomingWindow: s.IncomingWindow,
			NextOutgoingID: s.NextOutgoingID, RemoteIncomingWindow: s.RemoteIncomingWindow, RemoteOutgoingWindow: s.RemoteOutgoingWindow,
			Unsettled: s.Unsettled, IncomingLinks: []api.IncomingLink{}, OutgoingLinks: []api.OutgoingLink{},
		}
		for i := range s.Links {
			addLink(&session, &s.Links[i])
		}
		all = append(all, session)
	}
	return all
}

func addLink(s *api.Session, l *frontend.LinkInfo) {
	link := api.SessionLink{Handle: l.Handle, Name: l.Name, MaxMessageSize: l.MaxMessageBytes, DeliveryCount: l.DeliveryCount, Credit: l.Credit}
	if l.MaxMessageBytes == 0 {
		link.MaxMessageSize = "unlimited"
	}
	if l.Incoming {
		s.IncomingLinks = append(s.IncomingLinks, api.IncomingLink{SessionLink: link, SettleMode: l.SettleMode, TargetAddress: l.Address, Unconfirmed: l.Unconfirmed})
	} else {
		s.OutgoingLinks = append(s.OutgoingLinks, api.OutgoingLink{SessionLink: link, SourceAddress: l.Address, Queue: l.Queue, SendSettled: l.SettleMode == "settled"})
	}
}
