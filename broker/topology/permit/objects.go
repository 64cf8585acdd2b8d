package permit

import (
	"warren/broker/topology"
	"warren/fsm/meta"
)

// These checks concern names. Their objects need not exist.

// ConfigureQueue checks the permission to declare or delete a queue.
func (g *Grant) ConfigureQueue(name string) error {
	return g.access.Configure(g.current, topology.QueueResource, name)
}

// ConfigureExchange checks the permission to declare or delete an exchange.
func (g *Grant) ConfigureExchange(name string) error {
	return g.access.ConfigureExchange(g.current, name)
}

// WriteQueue checks the permission to bind a queue, and so to let the messages of other users into it.
func (g *Grant) WriteQueue(name string) error {
	return g.access.Write(g.current, topology.QueueResource, name)
}

// Recreate checks the permissions to declare and bind what the operations create.
func (g *Grant) Recreate(ops []meta.Op) error { return g.editor.CheckRecreation(g.current, ops) }
