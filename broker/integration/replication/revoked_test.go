package replication

import (
	"errors"
	"testing"
	"time"

	"warren/broker/brokertest"
	"warren/fsm/meta"
	"warren/mq"
)

// A node with stale metadata still has the password and the permission that an operator has revoked.
func TestStaleNodeRejectsRevokedAccess(t *testing.T) {
	for name, try := range map[string]func(*testing.T, *brokertest.Node, *brokertest.Client) error{
		"login": func(t *testing.T, n *brokertest.Node, _ *brokertest.Client) error {
			_, err := n.Login(t.Context(), mq.Credentials{Mechanism: "PLAIN", User: "ann", Password: "old"})
			return err
		},
		"connection.open": func(t *testing.T, n *brokertest.Node, _ *brokertest.Client) error {
			_, err := n.Open(t.Context(), mq.User{Name: "ann"}, "/", func(*mq.Error) {})
			return err
		},
		"basic.get": func(t *testing.T, _ *brokertest.Node, s *brokertest.Client) error {
			_, _, err := s.Get(t.Context(), "q", true)
			return err
		},
		"basic.consume": func(t *testing.T, _ *brokertest.Node, s *brokertest.Client) error {
			_, err := s.Consume(t.Context(), mq.ConsumeSpec{Queue: "q"}, brokertest.NewInbox())
			return err
		},
		"queue.purge": func(t *testing.T, _ *brokertest.Node, s *brokertest.Client) error {
			_, err := s.Change(t.Context(), mq.QueuePurge{Name: "q"})
			return err
		},
		"queue.delete": func(t *testing.T, _ *brokertest.Node, s *brokertest.Client) error {
			_, err := s.Change(t.Context(), mq.QueueDelete{Name: "q"})
			return err
		},
	} {
		t.Run(name, func(t *testing.T) {
			brokertest.RunSimulated(t, func(t *testing.T) {
				h := brokertest.NewSplitCluster(t, 3)
				laggingNode := h.Nodes[2]
				change := func(ops ...meta.Op) {
					if _, err := h.Nodes[0].Propose(t.Context(), ops...); err != nil {
						t.Fatal(err)
					}
				}
				change(meta.UserPut{Name: "ann", PasswordHash: meta.HashPassword([4]byte{1}, "old")},
					meta.PermissionSet{User: "ann", VHost: "/", Configure: ".*", Write: ".*", Read: ".*"})
				s := laggingNode.ConnectAs(t, "ann", "/")
				s.MustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true})
				catchUp := h.Lag(mq.MetadataGroup, laggingNode)
				change(meta.UserPassword{Name: "ann", PasswordHash: meta.HashPassword([4]byte{1}, "new")}, meta.PermissionClear{User: "ann", VHost: "/"})

				time.AfterFunc(time.Second, catchUp)
				var mqErr *mq.Error
				if err := try(t, laggingNode, s); !errors.As(err, &mqErr) || mqErr.Code != mq.AccessRefused && mqErr.Code != mq.NotAllowed {
					t.Errorf("got %v, want a refusal", err)
				}
			})
		})
	}
}
