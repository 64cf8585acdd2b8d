package mqtt

import (
	"encoding/binary"
	"slices"
)

// Append appends the encoding of a packet that a client can send.
func Append(dst []byte, v Version, p Packet) []byte {
	first := byte(p.Type)<<4 | p.Type.flags()
	start := len(dst)
	switch p.Type {
	case Connect:
		dst = appendConnect(dst, v, p)
	case Publish:
		first |= bit(p.Dup, 3) | p.QoS<<1 | bit(p.Retain, 0)
		if dst = appendString(dst, p.Topic); p.QoS > 0 {
			dst = binary.BigEndian.AppendUint16(dst, p.ID)
		}
		dst = appendProperties(dst, v, p.Properties)
	case Subscribe, Unsubscribe:
		dst = appendProperties(binary.BigEndian.AppendUint16(dst, p.ID), v, p.Properties)
		for _, f := range p.Filters {
			if dst = appendString(dst, f.Text); p.Type == Subscribe {
				dst = append(dst, f.Options)
			}
		}
	case PubAck, PubRec, PubRel, PubComp:
		dst = appendReason(binary.BigEndian.AppendUint16(dst, p.ID), v, p)
	case Disconnect, Auth:
		dst = appendReason(dst, v, p)
	}
	var header [1 + binary.MaxVarintLen32]byte
	dst = slices.Insert(dst, start, binary.AppendUvarint(append(header[:0], first), uint64(len(dst)-start+len(p.Payload)))...)
	return append(dst, p.Payload...)
}

func appendConnect(dst []byte, v Version, p Packet) []byte {
	name, flags := "MQTT", bit(p.User != "", 7)|bit(p.Password != "", 6)|bit(p.Clean, 1)
	if v == V31 {
		name = "MQIsdp"
	}
	if p.Will != nil {
		flags |= bit(p.Will.Retain, 5) | p.Will.QoS<<3 | bit(true, 2)
	}
	dst = binary.BigEndian.AppendUint16(append(appendString(dst, name), byte(v)|bit(p.Bridge, 7), flags), p.KeepAlive)
	dst = appendString(appendProperties(dst, v, p.Properties), p.ClientID)
	if p.Will != nil {
		dst = appendString(appendString(appendProperties(dst, v, p.Will.Properties), p.Will.Topic), string(p.Will.Payload))
	}
	for _, credential := range []string{p.User, p.Password} {
		if credential != "" {
			dst = appendString(dst, credential)
		}
	}
	return dst
}

// appendReason appends a reason code and properties, unless they have their default values.
func appendReason(dst []byte, v Version, p Packet) []byte {
	if v < V5 || p.Reason == 0 && len(p.Properties) == 0 {
		return dst
	}
	return appendProperties(append(dst, p.Reason), v, p.Properties)
}

func appendProperties(dst []byte, v Version, properties Properties) []byte {
	if v < V5 {
		return dst
	}
	var encoded []byte
	for _, p := range properties {
		encoded = append(encoded, byte(p.ID))
		switch width := p.ID.width(); {
		case width > 0:
			encoded = append(encoded, binary.BigEndian.AppendUint32(nil, uint32(p.Number))[4-width:]...)
		case p.ID == SubscriptionID:
			encoded = binary.AppendUvarint(encoded, uint64(p.Number))
		case p.ID == UserProperty:
			encoded = appendString(appendString(encoded, p.Name), p.Text)
		default:
			encoded = appendString(encoded, p.Text)
		}
	}
	return append(binary.AppendUvarint(dst, uint64(len(encoded))), encoded...)
}

func appendString(dst []byte, s string) []byte {
	return append(binary.BigEndian.AppendUint16(dst, uint16(len(s))), s...)
}

func bit(set bool, position int) byte {
	if set {
		return 1 << position
	}
	return 0
}
