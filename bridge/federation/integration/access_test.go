package integration

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"warren/test/sim/linktest"
)

// addPolicymaker adds a user who may use the matching queues of the vhost "/", and returns a client for that user.
func addPolicymaker(c *linktest.Cluster, name, queues string) *linktest.Cluster {
	c.Do(http.MethodPut, "/api/users/"+name, object{"password": name, "tags": "policymaker"}, nil)
	c.Do(http.MethodPut, "/api/permissions/%2F/"+name, object{"configure": queues, "write": "amq.default", "read": queues}, nil)
	userClient := *c
	userClient.User = name
	return &userClient
}

func TestUpstreamDoesNotInheritSetPermissions(t *testing.T) {
	linktest.Run(t, []int{1}, func(t *testing.T, clusters []*linktest.Cluster) {
		c := clusters[0]
		bob, eve := addPolicymaker(c, "bob", ".*"), addPolicymaker(c, "eve", "^q$")
		c.DeclareQueue("q", nil)
		c.DeclareQueue("payroll", nil)
		c.Publish("", "payroll", "secret")
		bob.SetParameter("federation-upstream-set", "set", []object{{"upstream": "east"}})
		eve.SetParameter("federation-upstream", "east", object{"uri": "amqp://", "queue": "payroll"})
		eve.SetPolicy("p", "^q$", "queues", object{"federation-upstream-set": "set"})
		select {
		case d := <-consume(t, c, 0):
			t.Fatalf("eve's queue received %q", d.Body)
		case <-time.After(5 * time.Second):
		}
		if status := fmt.Sprint(c.FederationLinks()); !strings.Contains(status, "'bob'") || !strings.Contains(status, "'eve'") {
			t.Errorf("the status does not name both authors: %s", status)
		}
	})
}

func TestLinkNotInheritedByRecreatedUser(t *testing.T) {
	linktest.Run(t, []int{1}, func(t *testing.T, clusters []*linktest.Cluster) {
		c := clusters[0]
		c.DeclareQueue("q", nil)
		c.DeclareQueue("payroll", nil)
		c.Publish("", "payroll", "secret")
		eve := addPolicymaker(c, "eve", "^q$")
		eve.SetParameter("federation-upstream", "east", object{"uri": "amqp://", "queue": "payroll"})
		eve.SetPolicy("p", "^q$", "queues", object{"federation-upstream": "east"})
		c.Do(http.MethodDelete, "/api/users/eve", nil, nil)
		eve = addPolicymaker(c, "eve", ".*")
		deliveries := consume(t, c, 0)
		select {
		case d := <-deliveries:
			t.Fatalf("the deleted user's link moved %q", d.Body)
		case <-time.After(10 * time.Second):
		}
		eve.SetParameter("federation-upstream", "east", object{"uri": "amqp://", "queue": "payroll"})
		receive(t, deliveries, 1)
	})
}
