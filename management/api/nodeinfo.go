package api

import (
	"time"

	"warren/mq"
)

// NodeInfo is a node's report of its own process, resources and counters.
type NodeInfo struct {
	Stats    Stats  `json:"stats"`
	UptimeMs int64  `json:"uptime_ms"`
	PID      int    `json:"pid"`
	Version  string `json:"version"`
	// Level is the cluster's feature level, and SupportedLevel the highest that the node supports.
	Level          int `json:"feature_level,omitempty"`
	SupportedLevel int `json:"supported_feature_level,omitempty"`

	Processors int    `json:"processors"`
	Goroutines int    `json:"goroutines"`
	Files      int    `json:"files"` // open files; 0 if unavailable
	FilesMax   uint64 `json:"files_max"`

	Memory      uint64 `json:"memory"`       // bytes in use
	MemoryLimit uint64 `json:"memory_limit"` // publishers are blocked above this
	MemoryAlarm bool   `json:"memory_alarm"`
	DiskFree    uint64 `json:"disk_free"`
	DiskLimit   uint64 `json:"disk_limit"` // publishers are blocked below this
	DiskAlarm   bool   `json:"disk_alarm"`

	SocketMemory uint64 `json:"socket_memory,omitempty"` // the kernel's bytes for client sockets; not part of Memory
	Backstop     bool   `json:"backstop,omitempty"`      // the sum of both is near the total, so new work pauses

	Unfit   *Unfit  `json:"unfit,omitempty"` // nil if the node is fit to lead
	Service Service `json:"service,omitzero"`

	// DiskStallMs is for how long the oldest write has waited for the disk, or 0 if none has waited for a second.
	DiskStallMs int64 `json:"disk_stall_ms,omitempty"`
	// DiskIO is only for the node's own metrics.
	DiskIO *DiskIO `json:"-"`

	// MTUFaults has the IDs of the nodes to which the direct network path drops large packets.
	MTUFaults []string `json:"mtu_faults,omitempty"`

	SavedCopies int `json:"saved_copies,omitempty"` // the directories in DataDir/overwritten

	Protections Protections `json:"-"` // local node only
	Disk        DiskOutlook `json:"-"` // local node only
	Blocking    Blocking    `json:"-"` // local node only

	Standby *Standby `json:"-"` // see Status; local node only

	Runtime Runtime `json:"runtime"`
	Held    Held    `json:"-"` // memory use by component; local node only

	Listeners []Listener `json:"listeners"`
	DataDir   string     `json:"data_dir"`
	Warnings  []string   `json:"warnings,omitempty"` // security warnings about the cluster port

	Scheduler        *Scheduler      `json:"scheduler,omitempty"`
	Logins           *Logins         `json:"logins,omitempty"`
	Mechanisms       []string        `json:"mechanisms,omitempty"` // AMQP authentication mechanisms
	LogFiles         []string        `json:"log_files,omitempty"`
	Budget           []BudgetAccount `json:"budget,omitempty"`
	Progress         Progress        `json:"progress,omitzero"`
	DefaultQueueType string          `json:"-"` // for new vhosts; local node only
}

// Protections counts what a node has delayed, limited or moved by itself since it started.
type Protections struct {
	Engaged map[string]uint64 // by the name of the protection

	LeadersBalanced  uint64
	QueuesRebalanced uint64
	CPUScarcity      float64 // at present, from 0 to 1

	FlowWaits           map[string]uint64 // by the name of the limit
	StandbyPauseSeconds float64
}

// Scheduler describes a node's CPU load.
type Scheduler struct {
	Runnable uint64 `json:"runnable"` // goroutines that wait for a CPU
	Switches uint64 `json:"switches"` // context switches of the process; 0 on Windows
}

// Logins counts the login attempts of AMQP clients.
type Logins struct {
	Succeeded uint64 `json:"succeeded"`
	Failed    uint64 `json:"failed"`
	// The parts of these counts that are due to clients of AMQP 1.0.
	AMQP10Succeeded uint64 `json:"amqp10_succeeded,omitempty"`
	AMQP10Failed    uint64 `json:"amqp10_failed,omitempty"`
	// The parts that are due to MQTT clients.
	MQTTSucceeded uint64 `json:"mqtt_succeeded,omitempty"`
	MQTTFailed    uint64 `json:"mqtt_failed,omitempty"`
}

// ProtocolLogins are the Logins of one protocol.
type ProtocolLogins struct {
	Protocol string // amqp10, mqtt, or amqp091 for all others
	Logins
}

// ByProtocol splits the counts. It returns nothing for nil.
func (l *Logins) ByProtocol() []ProtocolLogins {
	if l == nil {
		return nil
	}
	all := []ProtocolLogins{
		{"amqp091", Logins{Succeeded: l.Succeeded - l.AMQP10Succeeded - l.MQTTSucceeded, Failed: l.Failed - l.AMQP10Failed - l.MQTTFailed}},
		{"amqp10", Logins{Succeeded: l.AMQP10Succeeded, Failed: l.AMQP10Failed}},
	}
	if l.MQTTSucceeded+l.MQTTFailed > 0 {
		all = append(all, ProtocolLogins{"mqtt", Logins{Succeeded: l.MQTTSucceeded, Failed: l.MQTTFailed}})
	}
	return all
}

// LedQueue holds the statistics of a queue that the reporting node leads.
type LedQueue struct {
	VHost, Name    string
	Type           string // classic, quorum or stream
	Ready, Unacked uint64
	Consumers      uint32
	Persistent     bool // survives a node restart
	Paused         bool
	DeliveryRate   int64 // the limit of deliveries per second, or 0
	Bytes          QueueBytes
	Messages       mq.MessageStats
	Removals       Removals // zero if they are not known
	Waits          mq.WaitTimes
	QueueState
}

// QueueState holds the queue statistics for which no history is kept.
type QueueState struct {
	Memory          uint64  `json:"m"`           // bytes on the leader
	Utilisation     float64 `json:"u,omitempty"` // consumer utilisation, from 0 to 1
	UnackedInMemory uint64  `json:"r,omitempty"` // messages
	// UnackedUnheld counts the unacknowledged messages that no client holds: they wait for a retry or a handover.
	UnackedUnheld uint64 `json:"w,omitempty"`
	IdleSinceMs   int64  `json:"i,omitempty"` // Unix time in ms; 0 while the queue is active
	// HeadTimestamp is the timestamp property of the oldest message, or nil. HeadUnread is true if that
	// message is still being read from disk.
	HeadTimestamp *int64 `json:"h,omitempty"`
	HeadUnread    bool   `json:"d,omitempty"`

	Backlog *Backlog `json:"b,omitempty"` // nil if the queue is empty
}

// QueueBytes holds the body sizes of a queue's messages, and the number of messages in memory.
type QueueBytes struct{ Ready, Unacked, InMemory, MessagesInMemory uint64 }

// Listener describes a listening port.
type Listener struct {
	Protocol string `json:"protocol"` // amqp, http or clustering
	Address  string `json:"address"`
	Port     int    `json:"port"`
	TLS      bool   `json:"tls"`
	// PathPrefix is an additional path under which an HTTP port serves the web UI and the API.
	PathPrefix string `json:"path_prefix,omitempty"`
	// Certificates are the server certificates and the CA certificates for clients.
	Certificates []Certificate `json:"certificates,omitempty"`
}

// Certificate describes a certificate in one of a TLS listener's files.
type Certificate struct {
	File      string    `json:"file"`
	Subject   string    `json:"subject"`
	Ends      time.Time `json:"ends"`                // expiry time
	Authority bool      `json:"authority,omitempty"` // true for a CA certificate
}
