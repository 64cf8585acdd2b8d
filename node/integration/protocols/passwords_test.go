package protocols

import (
	"math"
	"testing"
	"time"

	"warren/fsm/meta"
	"warren/management/definitions"
	"warren/mq"
	"warren/node/nodetest"
)

func TestBootstrapWithPBKDF2(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		cfg := nodetest.SingleNodeConfig(t, "one")
		cfg.Passwords = definitions.Passwords{Algorithm: meta.HashPBKDF2, Validator: definitions.MinLength, BytesMin: 5}
		n := nodetest.Start(t, cfg).AwaitReady()
		if u := n.Broker.View().User("guest"); u.Algorithm != meta.HashPBKDF2 {
			t.Errorf("user = %+v, want a PBKDF2 hash", u)
		}
		c, err := n.TryDial("guest:guest")
		if err != nil {
			t.Fatal(err)
		}
		c.Close()
		if _, err := n.TryDial("guest:guess"); err == nil {
			t.Error("a wrong password was accepted")
		}
	})
}

func TestOldPasswordValidUntilExpiry(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		n := nodetest.Start(t, nodetest.SingleNodeConfig(t, "one")).AwaitReady()
		newPassword := n.Metadata.Passwords().Hash("next")
		expiry := time.Now().Add(5 * time.Second)
		if _, err := n.Metadata.Administer(t.Context(), meta.PasswordRotate{Name: "guest", PasswordHash: newPassword.Hash, UntilMs: expiry.UnixMilli()}); err != nil {
			t.Fatal(err)
		}
		login := func(password string) error {
			_, err := n.Source.Logins.Login(t.Context(), mq.Credentials{Mechanism: "PLAIN", User: "guest", Password: password, Loopback: true})
			return err
		}
		if err := login("guest"); err != nil && time.Now().Before(expiry) {
			t.Errorf("old password: %v", err)
		}
		nodetest.Await(t, "the old password to expire", func() bool { return len(n.Broker.View().PruneOldPasswords(math.MaxInt64)) == 0 })
		if err := login("guest"); err == nil || time.Now().Before(expiry) {
			t.Errorf("old password after its expiry: %v", err)
		}
		if err := login("next"); err != nil {
			t.Errorf("new password: %v", err)
		}
	})
}

func TestInvalidDefaultPasswordIsNotSet(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		cfg := nodetest.SingleNodeConfig(t, "one")
		cfg.Passwords = definitions.Passwords{Validator: definitions.MinLength, BytesMin: 6}
		n := nodetest.Start(t, cfg).AwaitReady()
		if u := n.Broker.View().User("guest"); u == nil || u.PasswordHash != "" {
			t.Errorf("user = %+v, want no password", u)
		}
	})
}
