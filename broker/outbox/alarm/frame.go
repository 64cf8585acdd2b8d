package alarm

import (
	"warren/broker/peer"
	"warren/internal/fields"
	"warren/mq"
)

// encodeFrame returns a peer.FrameAlarm.
func encodeFrame(alarm mq.Alarm) []byte {
	frame := fields.AppendString([]byte{peer.FrameAlarm}, alarm.Text)
	frame = fields.AppendBool(frame, alarm.Memory)
	return fields.AppendBool(frame, alarm.Disk)
}

// decodeFrame reads what follows the kind of a peer.FrameAlarm. The caller checks p.Err.
func decodeFrame(p *fields.Reader) mq.Alarm {
	return mq.Alarm{Text: p.Text(), Memory: p.Bool(), Disk: p.Bool()}
}
