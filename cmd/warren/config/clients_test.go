package config

import (
	"strings"
	"testing"
	"time"

	"warren/node/settings"
)

func TestClientConnectionKeys(t *testing.T) {
	c := settings.Default()
	err := readText(&c, "f", `
frame_max = 128KB
channel_max = 0
connection_max = 100
channel_max_per_node = infinity
handshake_timeout = 20000
proxy_protocol = true
connection_max_per_address = 7
connection_rate_max = 50
max_message_size = 536870912
tcp_listen_options.backlog = 4096
tcp_listen_options.nodelay = false
tcp_listen_options.keepalive = false
tcp_listen_options.sndbuf = 32768
tcp_listen_options.recbuf = 65536
tcp_listen_options.linger.on = true
tcp_listen_options.linger.timeout = 5
vm_memory_high_watermark.absolute = 2GB
vm_memory_high_watermark.relative = 0.4
disk_free_limit.relative = 1.5
`)
	if err != nil {
		t.Fatal(err)
	}
	if c.FrameMax != 131072 || c.ChannelMax != 65535 || c.ConnectionMax != 100 || c.NodeChannelMax != 0 || c.HandshakeTimeout != 20*time.Second || !c.ProxyProtocol || c.AddressConnectionMax != 7 || c.ConnectionRate != 50 || c.MaxMessageBytes != 128<<20 {
		t.Errorf("got %+v", c)
	}
	if s := c.Socket; !s.Delay || !s.NoKeepAlive || s.SendBytes != 32768 || s.ReceiveBytes != 65536 || !s.Linger || s.LingerSeconds != 5 {
		t.Errorf("socket options = %+v", s)
	}
	if c.MemoryHighWatermarkBytes != 2e9 || c.DiskFreeLimitMemory != 1.5 {
		t.Errorf("MemoryHighWatermarkBytes = %d, DiskFreeLimitMemory = %v", c.MemoryHighWatermarkBytes, c.DiskFreeLimitMemory)
	}
	if got := strings.Join(c.Advice, "; "); !strings.Contains(got, "max_message_size is set to 134217728") || !strings.Contains(got, ".relative is ignored") {
		t.Errorf("warnings = %q", got)
	}
	if strings.Join(c.Unused, " ") != "tcp_listen_options.backlog" {
		t.Errorf("unused keys = %q", c.Unused)
	}
	if err := c.Validate(); err != nil {
		t.Error(err)
	}
	for text, want := range map[string]string{
		"connection_max = none": "integer", "handshake_timeout = 0": "must be a positive integer", "frame_max = 8XB": "must be a size",
		"disk_free_limit.relative = -1": "must be a multiple of the memory", "tcp_listen_options = some": "the only value is none", "tcp_listen_options.nodelay = 2": "must be true or false",
	} {
		c := settings.Default()
		if err := readText(&c, "f", text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got error %v, want %q in it", text, err, want)
		}
	}
}
