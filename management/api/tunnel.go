package api

// A tunnel is a connection to a node's cluster port that carries the HTTP requests of a command line. Requests without
// a login have the rights of the control secret.
const (
	// TunnelProtocol, in the Upgrade header of a request for ControlPath, asks a node for a tunnel to another. The query
	// has the parameter "member" with an ID, or "address" with a cluster port. The request needs the control secret.
	TunnelProtocol = "warren-tunnel"
	// NamesPath returns NodeNames. It exists only in tunnels.
	NamesPath = "/tunnel/names"
	// PluginsFilePath reads and replaces the node's enabled_plugins file. An empty body stands for a missing file.
	// It exists only in tunnels.
	PluginsFilePath = "/tunnel/enabled_plugins"
)

// NodeNames are the names by which commands find a node.
type NodeNames struct {
	Name string `json:"name"`
	// Alias is the name that RabbitMQ would have in the node's environment, as NAME or NAME@HOST.
	Alias string `json:"alias"`
}
