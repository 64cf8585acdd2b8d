package permit

import (
	"context"
	"time"

	"warren/broker/topology"
	"warren/fsm/meta"
	"warren/mq"
	"warren/mq/format"
)

// reloginInterval is the minimum time between two revalidations of a user with its backend.
const reloginInterval = time.Second

// Holder is the user on whose behalf the broker works.
type Holder struct {
	User  mq.User
	VHost string
	// HasRole reports whether a user's tags allow the work.
	HasRole func(*mq.User) bool
	// Unrestricted means that the role replaces all permissions in the vhost, as for `warren ctl`.
	Unrestricted bool
	// Local means that the caller authenticated with the node's secret, so there is no user to check.
	Local bool
}

// Permit authorizes work that has no connection. It caches no decisions: long-running work calls Check before
// each step. It is not safe for concurrent use.
type Permit struct {
	operator  *topology.Operator
	holder    Holder
	lastLogin time.Time
}

// New returns the Permit of a user who has just logged in.
func New(o *topology.Operator, h Holder) *Permit {
	return &Permit{operator: o, holder: h, lastLogin: time.Now()}
}

// Unrestricted reports whether all messages are allowed, so that none needs to be inspected.
func (p *Permit) Unrestricted() bool { return p.holder.Unrestricted }

// Check verifies that the user still exists, has the role and may access the vhost, and returns the user's
// current rights.
func (p *Permit) Check(ctx context.Context) (*Grant, error) {
	if err := p.relogin(ctx); err != nil {
		return nil, err
	}
	c, err := p.operator.Catalog.Leased(ctx)
	if err != nil {
		return nil, err
	}
	h := &p.holder
	if !h.Local {
		if err := p.checkUser(c); err != nil {
			return nil, err
		}
	}
	if !h.Unrestricted {
		if err := topology.CheckVHost(ctx, p.operator.Catalog, h.User, h.VHost); err != nil {
			return nil, err
		}
	}
	editor := p.operator.Editor(h.User, h.VHost, h.Unrestricted)
	return &Grant{current: c, user: h.User, editor: editor, access: editor.Access()}, nil
}

// relogin revalidates the user with its external backend, and refreshes its tags and rights.
func (p *Permit) relogin(ctx context.Context) error {
	u := &p.holder.User
	if u.Relogin == nil || time.Since(p.lastLogin) < reloginInterval {
		return nil
	}
	fresh, err := u.Relogin(ctx)
	if err != nil {
		return err
	}
	if fresh.Name != u.Name || (fresh.Rights == nil) != (u.Rights == nil) { // another backend has accepted the credentials
		return p.accessRefused("the credentials now belong to another user")
	}
	u.Tags, u.Rights, p.lastLogin = fresh.Tags, fresh.Rights, time.Now()
	return nil
}

func (p *Permit) checkUser(c meta.Current) error {
	u, v := &p.holder.User, c.View()
	if u.Rights == nil {
		if u.Index == 0 {
			u.Index = v.Index()
		}
		if v.UserDeletedSince(u.Name, u.Index) {
			return p.accessRefused("the user was deleted")
		}
		u.Tags = v.User(u.Name).Tags
	} else if until := u.Rights.Until(); !until.IsZero() && !time.Now().Before(until) {
		return p.accessRefused("the credentials have expired")
	}
	if !p.holder.HasRole(u) {
		return p.accessRefused("the user lacks the required tag")
	}
	return nil
}

func (p *Permit) accessRefused(reason string) error {
	return mq.Errorf(mq.AccessRefused, "access refused for user '%s': %s", p.holder.User.Name, reason)
}

// Grant is a snapshot of a user's rights. It is valid for one request or one step.
type Grant struct {
	current meta.Current
	user    mq.User
	editor  *topology.Editor
	access  *topology.Access
}

// View returns the metadata on which the Grant's decisions are based.
func (g *Grant) View() *meta.View { return g.current.View() }

// Take performs the checks of basic.get and queue.purge: the user must have read permission on the queue, and
// the queue must not be exclusive to a connection.
func (g *Grant) Take(ctx context.Context, q *meta.Queue) error {
	found, err := g.editor.Readable(ctx, q.Name)
	if err == nil && found.ID != q.ID {
		return meta.NoQueue(q.VHost, q.Name)
	}
	return err
}

// ReadQueue checks only the read permission for the name of a queue, which need not exist.
func (g *Grant) ReadQueue(name string) error {
	return g.access.Read(g.current, topology.QueueResource, name)
}

// TakeKept checks that the user may take the messages that an exchange retains, such as delayed messages. It
// requires read permission on the exchange.
func (g *Grant) TakeKept(exchange string) error {
	return g.access.ReadExchange(g.current, exchange)
}

// LimitsTopics reports whether ReadTopic may refuse some routing keys of an exchange.
func (g *Grant) LimitsTopics(x *meta.Exchange) bool {
	return x.Type == "topic" && (g.user.Rights != nil || g.View().TopicPermission(g.user.Name, x.VHost, x.Name) != nil)
}

// ReadTopic checks that the user may bind to a topic exchange with a routing key.
func (g *Grant) ReadTopic(exchange, key string) error {
	return g.access.AllowTopic(g.View(), "read", exchange, key)
}

// Write checks only the permission to write to an exchange.
func (g *Grant) Write(exchange string) error {
	return g.access.AllowPublish(g.View(), exchange)
}

// PublishTo performs the checks of basic.publish that do not depend on the message.
func (g *Grant) PublishTo(exchange string) error { return Exchange(g.access, g.View(), exchange) }

// Publish performs the checks of basic.publish for a message with the properties of c, which may be nil.
func (g *Grant) Publish(exchange, key string, c mq.Content) error {
	if err := g.PublishTo(exchange); err != nil {
		return err
	}
	m := mq.NewContent(exchange, key, nil, 0)
	if c != nil {
		m = format.WithAddress(c.Head(), exchange, key)
	}
	_, err := Message(g.access, g.View(), m, false)
	if err == nil {
		return nil
	}
	// The error must not reveal a BCC key to a user who did not set it.
	if _, err := Message(g.access, g.View(), format.HideBlindKeys(m), false); err != nil {
		return err
	}
	return mq.Errorf(mq.AccessRefused, "write access to a BCC key of a message refused in exchange '%s'", exchange).About(exchange)
}

// Label checks that the user may send a message directly to a queue with the given exchange and routing key
// in its envelope. The exchange does not route the message, so it may be internal or deleted.
func (g *Grant) Label(exchange, key string) error {
	if err := g.Write(exchange); err != nil {
		return err
	}
	return routingKeys(g.access, g.View(), mq.NewContent(exchange, key, nil, 0), nil)
}
