// Package ops defines the programs and steps of the MQTT workload, and generates them.
package ops

import "fmt"

// Op is the kind of a step.
type Op string

// The steps of a device. Subscribe, Unsubscribe and Publish connect it to Node first if it has no connection.
const (
	// Connect opens a connection to Node. An existing one is abandoned, so the new one takes over.
	Connect     Op = "connect"
	Disconnect  Op = "disconnect" // ends the connection as Ending says
	Subscribe   Op = "subscribe"
	Unsubscribe Op = "unsubscribe"
	Publish     Op = "publish"
	// Mute loses all that the device sends after Count more packets. After GapMs, the connection ends as Ending
	// says, which is Abort or Abandon.
	Mute  Op = "mute"
	Stall Op = "stall" // the device reads nothing for GapMs
	// Burst publishes Count messages at once, whatever the broker's Receive Maximum is.
	Burst Op = "burst"
	// Impersonate subscribes the device. A user who may read no topic then asks Node for the device's session.
	Impersonate Op = "impersonate"
)

// The steps that use a connection of their own.
const (
	PublishAMQP  Op = "amqp.publish"
	ReadRetained Op = "retained.read"
)

// Ending is the way in which a device ends a connection.
type Ending string

// The endings.
const (
	Clean    Ending = "clean"     // DISCONNECT
	WithWill Ending = "with-will" // a DISCONNECT that keeps the will; before 5.0, like Abort
	Abort    Ending = "abort"     // the socket is closed
	Abandon  Ending = "abandon"   // the socket stays open, and the device falls silent
)

// Program is a vhost with its devices.
type Program struct {
	Devices     []Device
	HasStranger bool `json:",omitempty"` // the vhost has the user of Impersonate
}

// Device is a client with one client id, and the state of its session.
type Device struct {
	V5     bool `json:",omitempty"` // otherwise it speaks 3.1.1
	Bridge bool `json:",omitempty"` // it connects as a Mosquitto bridge; only with 3.1.1
	// ExpirySeconds is 0 for a transient session. Before 5.0, any other value means the broker's maximum.
	ExpirySeconds  int `json:",omitempty"`
	ReceiveMaximum int `json:",omitempty"`
	// ReadDelayMs is how long it takes to handle a packet of a delivery.
	ReadDelayMs int `json:",omitempty"`
	// Will, if set, is the will of each connection. The device then also announces each connection on that topic.
	Will *Will `json:",omitempty"`
}

// Will holds the parameters of a will.
type Will struct {
	QoS          uint8 `json:",omitempty"`
	Retain       bool  `json:",omitempty"`
	DelaySeconds int   `json:",omitempty"`
}

// Step is one action in a program.
type Step struct {
	Op      Op
	Program int  `json:",omitempty"`
	Device  int  `json:",omitempty"`
	Node    int  `json:",omitempty"` // an index into the members
	PauseMs int  `json:",omitempty"`
	Async   bool `json:",omitempty"`

	CleanStart bool   `json:",omitempty"`
	Ending     Ending `json:",omitempty"`
	Topic      string `json:",omitempty"` // or a filter
	QoS        uint8  `json:",omitempty"`
	NoLocal    bool   `json:",omitempty"`
	Retain     bool   `json:",omitempty"`
	Count      int    `json:",omitempty"`
	Bytes      int    `json:",omitempty"` // 0 is an empty payload, which clears a retained message
	GapMs      int    `json:",omitempty"`
}

// Timing implements schedule.Step.
func (s *Step) Timing() (pauseMs *int, async *bool) { return &s.PauseMs, &s.Async }

// Only SharedFilter matches JobTopic, so every delivery on that topic is a shared one.
const (
	SharedFilter = "$share/workers/job/+"
	JobTopic     = "job/new"
)

// ClientID returns the client id of a device.
func ClientID(device int) string { return fmt.Sprint("device", device) }

// StatusTopic returns the topic of a device's wills and announcements.
func StatusTopic(device int) string { return "status/" + ClientID(device) }
