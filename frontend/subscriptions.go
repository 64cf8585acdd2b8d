package frontend

// SubscriptionLister is implemented by a Client whose protocol has topic filters.
type SubscriptionLister interface {
	// Subscriptions returns the filters. Any goroutine may call it.
	Subscriptions() []string
}

// Subscriptions returns the topic filters of the selected clients of a vhost, by client ID.
func (s *Server) Subscriptions(vhost string, selects func(clientID string) bool) map[string][]string {
	filters := map[string][]string{}
	for _, c := range s.listedConnections() {
		lister, ok := c.client.(SubscriptionLister)
		if !ok {
			continue
		}
		if c.info.VHost == vhost && selects(c.info.ClientID) {
			filters[c.info.ClientID] = lister.Subscriptions()
		}
	}
	return filters
}
