package mqttsession

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"warren/broker/compacted"
	"warren/fsm/meta"
	"warren/mq"
	"warren/mq/mqtt"
)

// List returns up to limit sessions of a vhost, ordered by client id and beginning after the given one.
func (m *Manager) List(ctx context.Context, vhost, afterClientID string, limit int) ([]mqtt.SessionInfo, error) {
	v, sessions := m.Meta.View(), map[string]mqtt.SessionInfo{}
	if limit <= 0 {
		return nil, nil
	}
	for q := range v.EachQueue(vhost) {
		if id, ok := mqtt.ClientOfQueue(q.Name); ok && id > afterClientID {
			sessions[id] = importedInfo(vhost, id) // unless it has a record
		}
	}
	for number := range uint32(partitionCount) {
		query, found := compacted.Query{Prefix: recordPrefix, From: recordPrefix + afterClientID + "\x00", Limit: limit}, 0
		for stored, err := range m.Store.Scan(ctx, partitionName(vhost, number), query) {
			if err != nil {
				return nil, err
			}
			e := entry{partition: partitionName(vhost, number), key: stored.Key}
			if err := e.adopt(&stored); err != nil {
				return nil, err
			}
			sessions[e.clientID()] = e.describe(v)
			if found++; found == limit {
				break // the partition's other records sort after the page
			}
		}
	}
	page := make([]mqtt.SessionInfo, 0, min(limit, len(sessions)))
	for _, id := range slices.Sorted(maps.Keys(sessions))[:cap(page)] {
		page = append(page, sessions[id])
	}
	return page, nil
}

// Get describes a session, or returns mq.NotFound.
func (m *Manager) Get(ctx context.Context, vhost, clientID string) (mqtt.SessionInfo, error) {
	current, err := m.Meta.Leased(ctx)
	if err != nil {
		return mqtt.SessionInfo{}, err
	}
	e := newEntry(vhost, clientID)
	switch err := m.load(ctx, &e); {
	case err != nil:
		return mqtt.SessionInfo{}, err
	case e.exists:
		return e.describe(current.View()), nil
	case len(sessionQueues(current, &e)) > 0:
		return importedInfo(vhost, clientID), nil
	}
	return mqtt.SessionInfo{}, mq.Errorf(mq.NotFound, "no MQTT session '%s' in vhost '%s'", clientID, vhost)
}

// Delete disconnects a client, publishes its will and ends its session. It returns mq.NotFound if there is none.
func (m *Manager) Delete(ctx context.Context, vhost, clientID string) error {
	ctx, cancel := context.WithTimeout(ctx, attemptTimeout)
	defer cancel()
	if _, err := m.Get(ctx, vhost, clientID); err != nil {
		return clientError(err)
	}
	for e := newEntry(vhost, clientID); ; {
		_, err := m.evict(ctx, &e, mqtt.Deleted)
		if err == nil {
			e.expiry = 0
			err = m.settleAndSave(ctx, &e)
		}
		if err == nil {
			return nil
		} else if !errors.Is(err, errConflict) {
			return clientError(err)
		}
	}
}

func importedInfo(vhost, clientID string) mqtt.SessionInfo {
	return mqtt.SessionInfo{VHost: vhost, ClientID: clientID, Persistent: true, Expiry: mqtt.Forever}
}

func (e *entry) describe(v *meta.View) mqtt.SessionInfo {
	info := mqtt.SessionInfo{
		VHost: e.partition.VHost, ClientID: e.clientID(), User: e.user, Persistent: e.persistent, HasWill: e.will == willArmed,
		Expiry: e.expiry, Since: time.UnixMilli(e.sinceMs),
	}
	if id, live := v.IncarnationNode(e.owner.incarnation); live && e.online && v.NodeByID(id) != nil {
		info.Node = v.NodeByID(id).Name
	}
	if !e.online && e.expiry < mqtt.Forever {
		info.ExpiresAt = info.Since.Add(e.expiry)
	}
	return info
}
