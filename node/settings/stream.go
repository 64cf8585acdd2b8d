package settings

import (
	"math"

	"warren/frontend/stream"
	"warren/internal/typed"
)

// Stream has the listeners and the options of the stream protocol.
type Stream struct {
	// Listen and TLSListen are addresses, separated by commas. TLS uses the options of Config.AMQPTLS.
	Listen, TLSListen string
	ProxyProtocol     bool
	stream.Config
}

func (r *Reader) streamRows(c *Config) []Row {
	s := &c.Stream
	port := func(p *int) value { return integer(p, 16).printIfSet() }
	return printIf(s.Listen != "" || s.TLSListen != "", []Row{
		{Key: "stream.listeners.tcp", Value: noneValue(&s.Listen, "; set an address with stream.listeners.tcp.default"), Example: "none",
			Text: "The only value is `none`, which disables the stream protocol without TLS."},
		{Key: "stream.listeners.tcp.NAME", Value: r.addressListValue("stream.listeners.tcp", &s.Listen), Example: "5562",
			Text: "A port or address for the stream protocol without TLS. There can be any number of them. If a file sets any, port 5552 is opened only if it is listed."},
		{Key: "stream.listeners.tcp.default", Value: addressValue(&s.Listen), Unset: "5552, if `rabbitmq_stream` is enabled", Example: "127.0.0.1:5552",
			Env: "WARREN_STREAM_LISTEN", Flag: "stream-listen", Help: "`address` for clients of the stream protocol, usually :5552",
			Text: "The port or address for the stream protocol without TLS, or `none`. Separate several addresses with commas."},
		{Key: "stream.listeners.ssl", Value: noneValue(&s.TLSListen, "; set an address with stream.listeners.ssl.default"), Example: "none",
			Text: "The only value is `none`, which disables the stream protocol over TLS."},
		{Key: "stream.listeners.ssl.NAME", Value: r.addressListValue("stream.listeners.ssl", &s.TLSListen).withLine("default", s.TLSListen).printIfSet(), Example: "5551",
			Text: "A port or address for the stream protocol over TLS, which uses `ssl_options`. There can be any number of them."},
		{Key: "stream.proxy_protocol", Value: boolean(&s.ProxyProtocol), Default: "false", Example: "true",
			Text: "Like `proxy_protocol`, for the ports under `stream.listeners`."},
		{Key: "stream.advertised_host", Value: text(&s.Advertised.Host).printIfSet(), Unset: "the address that the client reached", Example: "streams.example.com",
			Text: "The host to which clients open further connections. If the nodes advertise different addresses, clients are sent to the leader and the replicas of a stream."},
		{Key: "stream.advertised_port", Value: port(&s.Advertised.Port), Unset: "the port that the client reached", Example: "15552",
			Text: "The port to which clients open further connections without TLS."},
		{Key: "stream.advertised_tls_host", Value: text(&s.AdvertisedTLS.Host).printIfSet(), Unset: "`stream.advertised_host`, or the client's TLS server name", Example: "streams.example.com",
			Text: "Like `stream.advertised_host`, for TLS."},
		{Key: "stream.advertised_tls_port", Value: port(&s.AdvertisedTLS.Port), Unset: "the port that the client reached", Example: "15551",
			Text: "Like `stream.advertised_port`, for TLS."},
		{Key: "stream.frame_max", Value: numberOrOff(&s.FrameBytesMax, typed.BinaryBytes, frameBytesMin, messageBytesMax), Default: "1048576", Example: "4194304",
			Text: "The largest frame in bytes that the node proposes to clients. With 0, only `max_message_size` limits a frame."},
		{Key: "stream.initial_frame_max", Value: number(&s.InitialFrameBytesMax, clamp(parseFirstFrame, frameBytesMin, firstFrameBytesMax)), Default: "8192", Example: "32768",
			Text: "Like `initial_frame_max`, until a stream client has opened its vhost."},
		{Key: "stream.heartbeat", Value: numberOrOff(&s.HeartbeatSeconds, typed.Seconds, 1, math.MaxUint16), Default: "60", Example: "30",
			Text: "Like `heartbeat`, for stream clients."},
		{Key: "stream.max_connections", Value: limitValue(&s.ConnectionMax), Default: "infinity", Example: "1000",
			Text: "The most connections of stream clients to this node."},
		{Key: "stream.max_super_stream_partitions", Value: number(&s.PartitionMax, withKeywords("infinity", math.MaxInt32, parseLimit)), Default: "1000", Example: "100",
			Text: "The most partitions of a super stream that a stream client creates. No super stream can have more than 1000."},
		{Key: "stream.max_uncompressed_sub_entry_batch_size", Value: number(&s.BatchBytesMax, capped(positive(typed.Bytes))), Default: "67108864", Example: "1048576",
			Text: "The largest size in bytes of a sub-batch before compression. `max_message_size` also limits it."},
	})
}

// numberOrOff returns a value that accepts a number within bounds, or 0, which is stored as stream.Off.
func numberOrOff(p *int, unit typed.Unit, lo, hi int64) value {
	v := number(p, func(text string) (int64, error) {
		if n, err := unit.Parse(text); err == nil && n == 0 {
			return stream.Off, nil
		}
		return clamp(natural(unit), lo, hi)(text)
	})
	if *p == stream.Off {
		return v.printAs("0")
	}
	return v
}
