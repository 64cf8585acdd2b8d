// Package node assembles a Warren node, starts it, schedules its background tasks, and stops it. It is the
// only package that imports all others, and it does none of their work. It does not know the command line,
// the environment or the configuration file: it receives a settings.Config.
//
// Run proceeds in this order:
//
//   - prepare validates the configuration without side effects. Check runs only this step.
//   - All ports are opened. The client ports refuse connections for the time being.
//   - build locks the data directory and wires the components together.
//   - run starts the HTTP servers, so that the remaining steps can be observed.
//   - joinAndServe bootstraps or joins the cluster and opens the metadata group.
//   - serve starts the background loops and waits for any recovery to finish. It then starts an incarnation,
//     imports the definitions and admits clients.
//
// At shutdown the background loops stop first. The node then transfers its leaderships, closes the client
// connections, ends its incarnation and closes its replicas. The HTTP servers stop last.
//
// Node has no lock. Its components are set before its goroutines start, and the reloadable configuration is
// replaced atomically. Periodic cluster maintenance runs sequentially in reconcileLoop.
package node
