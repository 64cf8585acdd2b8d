package command

import (
	"context"
	"slices"
	"testing"

	"warren/management/api"
)

// mixedClients has an AMQP, a STOMP and an MQTT connection for each row of two batches.
type mixedClients struct{ Clients }

func (mixedClients) Connections(context.Context, string) []api.Connection {
	return slices.Repeat([]api.Connection{{Protocol: "AMQP 0-9-1"}, {Protocol: "STOMP 1.2"}, {Protocol: "MQTT 5-0"}}, 2*batchRows)
}

func TestRowsAreFilteredAndCompleteBeforeTheyAreSent(t *testing.T) {
	var sent []api.Row
	base := &task{Request: &api.Request{}, sendRows: func(rows []api.Row) { sent = append(sent, rows...) }}
	reply, err := clientTask{task: base, clients: mixedClients{}}.listSTOMPConnections(t.Context())
	if err != nil || len(sent) != batchRows || len(reply.Rows) != batchRows {
		t.Fatalf("%d rows were sent and %d returned, with the error %v", len(sent), len(reply.Rows), err)
	}
	if sent[0]["version"] != "1.2" {
		t.Errorf("the first row is %v", sent[0])
	}
}
