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

	Processors int    `json:"processors"`
	Goroutines int    `json:"goroutines"`
	Files      int    `json:"files"` // open ones; 0 if the system does not say
	FilesMax   uint64 `json:"files_max"`

	Memory      uint64 `json:"memory"`       // bytes in use
	MemoryLimit uint64 `json:"memory_limit"` // above it publishers wait
	MemoryAlarm bool   `json:"memory_alarm"`
	DiskFree    uint64 `json:"disk_free"`
	DiskLimit   uint64 `json:"disk_limit"` // below it publishers wait
	DiskAlarm   bool   `json:"disk_alarm"`

	Runtime Runtime `json:"runtime"`
	Held    Held    `json:"-"` // of the own node only

	Listeners []Listener `json:"listeners"`
	DataDir   string     `json:"data_dir"`
	Warnings  []string   `json:"warnings,omitempty"` // about the protection of the cluster port

	// An older node does not tell the rest.
	Scheduler        *Scheduler      `json:"scheduler,omitempty"`
	Logins           *Logins         `json:"logins,omitempty"`
	Mechanisms       []string        `json:"mechanisms,omitempty"` // of AMQP logins
	LogFiles         []string        `json:"log_files,omitempty"`
	Budget           []BudgetAccount `json:"budget,omitempty"`
	DefaultQueueType string          `json:"-"` // of new vhosts; of the own node only
}

// Scheduler is how busy a node's CPUs are.
type Scheduler struct {
	Runnable uint64 `json:"runnable"` // goroutines that wait for a CPU
	Switches uint64 `json:"switches"` // context switches of the process; 0 on Windows
}

// Logins counts the attempts of AMQP clients.
type Logins struct {
	Succeeded uint64 `json:"succeeded"`
	Failed    uint64 `json:"failed"`
}

// LedQueue is a queue as the node that leads it knows it.
type LedQueue struct {
	VHost, Name    string
	Type           string // classic, quorum or stream
	Ready, Unacked uint64
	Consumers      uint32
	Persistent     bool // it outlives its node
	Bytes          QueueBytes
	Messages       mq.MessageStats
	Removals       Removals // zero if they are not known
	QueueState
}

// QueueState is what a leader knows of a queue beside its counts. It has no past.
type QueueState struct {
	Memory          uint64  `json:"m"`           // bytes on the leader
	Utilisation     float64 `json:"u,omitempty"` // 0 to 1
	UnackedInMemory uint64  `json:"r,omitempty"` // messages
	IdleSinceMs     int64   `json:"i,omitempty"` // 0 while it is busy
	// HeadTimestamp is that property of the oldest message, nil if there is none. HeadUnread
	// says that the message is on disk, and is being read.
	HeadTimestamp *int64 `json:"h,omitempty"`
	HeadUnread    bool   `json:"d,omitempty"`

	Backlog *Backlog `json:"b,omitempty"` // nil if the queue is empty, or its leader runs an older version
}

// QueueBytes is how much the bodies of a queue's messages are.
type QueueBytes struct{ Ready, Unacked, InMemory, MessagesInMemory uint64 }

// Listener is a port that takes connections.
type Listener struct {
	Protocol string `json:"protocol"` // amqp, http or clustering
	Address  string `json:"address"`
	Port     int    `json:"port"`
	TLS      bool   `json:"tls"`
	// PathPrefix is where a port for HTTP also serves the page and the API.
	PathPrefix string `json:"path_prefix,omitempty"`
	// Certificates are those that it shows, and those of the authorities of its clients.
	Certificates []Certificate `json:"certificates,omitempty"`
}

// Certificate is one in a file of a listener for TLS.
type Certificate struct {
	File      string    `json:"file"`
	Subject   string    `json:"subject"`
	Ends      time.Time `json:"ends"`
	Authority bool      `json:"authority,omitempty"`
}
